// Programs on packages of their own, as applications have them.

/** What a program with packages of its own prints. */
export async function outputOf(
  program: string,
  ...words: string[]
): Promise<string> {
  const dir = await Deno.makeTempDir();
  try {
    await Deno.writeTextFile(
      `${dir}/program.ts`,
      `import { Buffer } from "node:buffer";\n${program}`,
    );
    const flags = ["run", "--no-check", "--no-config", "--no-lock", "--no-prompt", "--allow-all"];
    const child = new Deno.Command(Deno.execPath(), {
      args: [...flags, `${dir}/program.ts`, ...words],
      cwd: dir,
      env: { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1" },
    });
    const { code, stdout, stderr } = await child.output();
    if (code === 0) return new TextDecoder().decode(stdout).trim();
    throw new Error(new TextDecoder().decode(stderr));
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
}
