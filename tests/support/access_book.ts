// The state of a server that has finished starting in a cluster without stored users.

import { AccessBook } from "../../src/rpc/identity/access_book.ts";

/** An access book that has loaded an empty list of users, so it admits certificates and Kerberos tickets. */
export function loadedBook(clusterSecret = ""): AccessBook {
  const book = new AccessBook(clusterSecret);
  book.update([]);
  return book;
}
