// Entries in the details of a cluster_info response that programs read.

/** The addresses of the dead meta servers, separated by commas; absent if there are none. */
export const DEAD_METAS = "dead_meta_servers";

/** The meta servers that belong to the cluster but are down. */
export function deadMetasOf(info: { readonly details: ReadonlyMap<string, string> }): string[] {
  return info.details.get(DEAD_METAS)?.split(",") ?? [];
}
