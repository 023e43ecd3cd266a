// The byte layout of the `gets` request, which clients sent before there were batches, and of its response.
// docs/internals/wire-protocol.md, "The gets request".

/** Bytes before the raw key of a get: table id u32, partition index u16, length of the key u32, little-endian. */
export const GET_HEAD_BYTES = 10;
/** Bytes before the value of an answer: its length i32, little-endian, or what is below. */
export const ANSWER_HEAD_BYTES = 4;
/** Most gets of one message. */
export const GETS_MAX = 256;

/** Instead of a length: there is no such row. */
export const NO_ROW = -1;
/** Instead of a length: the server says nothing here; the get is to be sent by itself. */
export const ASK_ALONE = -2;
