// Drops files from the page cache, through the C library.

const SYMBOLS = {
  open: { parameters: ["buffer", "i32"], result: "i32" },
  posix_fadvise: { parameters: ["i32", "i64", "i64", "i32"], result: "i32" },
  close: { parameters: ["i32"], result: "i32" },
} as const;
const O_RDONLY_CLOEXEC = 0x80000;
const POSIX_FADV_DONTNEED = 4;

/** Drops the clean pages of a file. It does nothing without glibc or the permission to use it. */
export function evictFromPageCache(path: string): void {
  let library: Deno.DynamicLibrary<typeof SYMBOLS>;
  try {
    library = Deno.dlopen("libc.so.6", SYMBOLS);
  } catch {
    return;
  }
  const { open, posix_fadvise, close } = library.symbols;
  const descriptor = open(new TextEncoder().encode(`${path}\0`), O_RDONLY_CLOEXEC);
  if (descriptor >= 0) {
    posix_fadvise(descriptor, 0n, 0n, POSIX_FADV_DONTNEED);
    close(descriptor);
  }
  library.close();
}
