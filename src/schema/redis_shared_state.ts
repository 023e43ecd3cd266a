// The internal read commands with which gateways share state through the memory of a primary, so that a client may send each
// command to another gateway. docs/internals/redis-gateway.md, "Several gateways".

/** The command names, with their arguments and replies. */
export const SharedState = {
  /** `cursor`: its position, or nil. */
  FIND_CURSOR: "shared find cursor",
  /** `previous next position`: 1, or 0 if `next` is taken. */
  ADVANCE_CURSOR: "shared advance cursor",
  /** `sha1`: the script's text, or nil. */
  FIND_SCRIPT: "shared find script",
  /** `text`: OK. */
  LOAD_SCRIPT: "shared load script",
  /** No arguments: OK. */
  FLUSH_SCRIPTS: "shared flush scripts",
} as const;

/** Whether a command is one of them. */
export function isSharedState(name: string): boolean {
  return name.startsWith("shared ");
}
