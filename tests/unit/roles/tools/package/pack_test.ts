// The script in front of the self-extracting file: where it unpacks to, and what it does not run.

import assert from "node:assert/strict";
import { launcher } from "../../../../../roles/tools/package/pack.ts";

const KEY = "0123456789abcdef";
const SOURCE = "// The program.";

/** A self-extracting file whose Deno only tells where it is. */
class Package {
  readonly dir = Deno.makeTempDirSync({ prefix: "pegasus-package-test-" });
  readonly #file = `${this.dir}/pegasus`;

  constructor() {
    const content = `${this.dir}/content`;
    Deno.mkdirSync(`${content}/app`, { recursive: true });
    writeProgram(`${content}/deno`, 'echo "$0"');
    Deno.writeTextFileSync(`${content}/app/main.ts`, SOURCE);
    const archive = `${this.dir}/content.tar.gz`;
    const args = ["czf", archive, "-C", content, "deno", "app"];
    assert.ok(new Deno.Command("tar", { args }).outputSync().success);
    // The real one would flush the files of every other test. tools_power_cut_test.ts covers durability.
    writeProgram(`${this.dir}/sync`, "");
    writeProgram(this.#file, "");
    Deno.writeTextFileSync(this.#file, launcher(KEY));
    Deno.writeFileSync(this.#file, Deno.readFileSync(archive), { append: true });
  }

  /** @returns Where the Deno it runs is, or what it says instead. */
  start(env: Record<string, string>): { code: number; ran: string; said: string } {
    const { code, stdout, stderr } = new Deno.Command("sh", {
      args: [this.#file],
      clearEnv: true,
      env: { PATH: `${this.dir}:${Deno.env.get("PATH")}`, TMPDIR: this.dir, ...env },
    }).outputSync();
    const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes).trim();
    return { code, ran: text(stdout), said: text(stderr) };
  }
}

function writeProgram(path: string, line: string): void {
  Deno.writeTextFileSync(path, `#!/bin/sh\n${line}\n`);
  Deno.chmodSync(path, 0o755);
}

function withPackage(story: (made: Package) => void): void {
  const made = new Package();
  try {
    story(made);
  } finally {
    Deno.removeSync(made.dir, { recursive: true });
  }
}

Deno.test("the self-extracting file unpacks to where it is told, or below the user's home", () => {
  withPackage((made) => {
    const { dir } = made;
    const all = { PEGASUS_HOME: `${dir}/own`, XDG_CACHE_HOME: `${dir}/xdg`, HOME: `${dir}/home` };
    const { PEGASUS_HOME: _, ...cache } = all;
    const places = [
      [all, `${dir}/own`],
      [cache, `${dir}/xdg/pegasus`],
      [{ HOME: all.HOME }, `${dir}/home/.cache/pegasus`],
    ] as const;
    for (const [env, place] of places) {
      for (let start = 0; start < 2; start++) {
        assert.deepEqual(made.start(env), { code: 0, ran: `${place}/${KEY}/deno`, said: "" });
      }
      assert.deepEqual([...Deno.readDirSync(place)].map(({ name }) => name), [KEY]);
    }
  });
});

Deno.test("the self-extracting file runs nothing that another user may have made", () => {
  withPackage((made) => {
    const { dir } = made;
    const own = `${dir}/pegasus-${Deno.uid()}`;
    assert.deepEqual(made.start({}), { code: 0, ran: `${own}/${KEY}/deno`, said: "" });
    assert.equal(Deno.statSync(own).mode! & 0o777, 0o700);
    const refused = () => {
      const { code, ran, said } = made.start({});
      assert.deepEqual([code, ran], [1, ""]);
      assert.match(
        said,
        /^Cannot unpack to .*pegasus-\d+: it belongs to another user\. Set PEGASUS_HOME$/,
      );
    };
    // A link leads to where another user wants it.
    Deno.renameSync(own, `${dir}/foreign`);
    Deno.symlinkSync(`${dir}/foreign`, own);
    refused();
    Deno.removeSync(own);
    // Only an administrator can give things away.
    if (Deno.uid() !== 0) return;
    Deno.mkdirSync(`${own}/${KEY}`, { recursive: true });
    writeProgram(`${own}/${KEY}/deno`, "echo foreign");
    Deno.chownSync(own, 12_345, 12_345);
    refused();
  });
});

Deno.test("the self-extracting file replaces a cache with a missing or truncated file", () => {
  withPackage((made) => {
    const env = { PEGASUS_HOME: `${made.dir}/a home` };
    const cache = `${env.PEGASUS_HOME}/${KEY}`;
    const intact = made.start(env);
    const faults = [
      Deno.removeSync,
      Deno.truncateSync,
      (path: string) => Deno.truncateSync(path, 3),
    ];
    for (const name of ["deno", "app/main.ts", "files", "sizes"]) {
      for (const fault of faults) {
        fault(`${cache}/${name}`);
        const { code, ran, said } = made.start(env);
        assert.deepEqual([code, ran], [0, intact.ran]);
        assert.match(said, /^pegasus: replacing /);
        assert.equal(Deno.readTextFileSync(`${cache}/app/main.ts`), SOURCE);
      }
    }
    assert.deepEqual(made.start(env), intact);
    assert.deepEqual([...Deno.readDirSync(env.PEGASUS_HOME)].map(({ name }) => name), [KEY]);
  });
});

Deno.test("the self-extracting file runs without a usable home, but reports an unusable PEGASUS_HOME", () => {
  withPackage((made) => {
    const unusable = `${made.dir}/pegasus/below-a-file`;
    const ran = `${made.dir}/pegasus-${Deno.uid()}/${KEY}/deno`;
    assert.deepEqual(made.start({ HOME: unusable }), { code: 0, ran, said: "" });
    const said = `Cannot unpack to ${unusable}: it is not a writable directory. Set PEGASUS_HOME`;
    assert.deepEqual(made.start({ PEGASUS_HOME: unusable }), { code: 1, ran: "", said });
  });
});

Deno.test("the self-extracting file needs only the programs that unpack it", () => {
  withPackage((made) => {
    const env = { PATH: `${made.dir}/bin`, PEGASUS_HOME: `${made.dir}/home` };
    const script =
      'mkdir "$0"; for p in sh readlink mkdir tail tar gzip mv rm; do ln -s "$(command -v $p)" "$0"; done';
    assert.ok(new Deno.Command("sh", { args: ["-c", script, env.PATH] }).outputSync().success);
    const ran = `${env.PEGASUS_HOME}/${KEY}/deno`;
    const first = made.start(env);
    assert.deepEqual([first.code, first.ran], [0, ran]);
    assert.match(first.said, /without the sync command/);
    assert.deepEqual(made.start(env), { code: 0, ran, said: "" });
    Deno.truncateSync(ran);
    assert.equal(made.start(env).ran, ran);
  });
});
