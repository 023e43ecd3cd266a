// The executable as people and scripts call it: roles, help, versions, mistakes and exit codes.

import assert from "node:assert/strict";
import { runtimeEnvironment } from "../../../roles/process/runtime_flags.ts";
import { VERSION } from "../../../roles/process/version.ts";
import { assertNames } from "../../support/errors.ts";

const ROOT = new URL("../../..", import.meta.url).pathname;
const MAIN = `${ROOT}roles/main.ts`;
const PERMISSIONS = ["read", "write", "net", "env", "sys", "ffi"].map((name) => `--allow-${name}`);

async function pegasus(...args: string[]) {
  const command = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--no-prompt", ...PERMISSIONS, MAIN, ...args],
    env: { NO_COLOR: "1" },
  });
  const { code, stdout, stderr } = await command.output();
  const decoder = new TextDecoder();
  return { code, out: decoder.decode(stdout), err: decoder.decode(stderr) };
}

Deno.test("pegasus --help lists the roles, and each role has its own help", async () => {
  const { code, out } = await pegasus("--help");
  assert.equal(code, 0);
  const roles = [...out.matchAll(/^ {2}(\w+) {2,}/gm)].map((match) => match[1]!);
  assert(roles.includes("onebox"), out);
  for (const role of roles) {
    const help = await pegasus(role, "--help");
    assert.equal(help.code, 0, `${role}: ${help.err}`);
    assert.match(help.out, /usage/i, role);
  }
});

Deno.test("A server sets the runtime flags of its role itself", async () => {
  const dir = Deno.makeTempDirSync();
  const args = ["run", "--quiet", "--allow-all", MAIN, "meta", `--data-dir=${dir}`];
  const env = { PEGASUS_LISTEN: "127.0.0.1:0", PEGASUS_LOG_FORMAT: "json" };
  const child = new Deno.Command(Deno.execPath(), { args, env, stdout: "piped", stderr: "null" })
    .spawn();
  try {
    for await (const line of child.stdout.pipeThrough(new TextDecoderStream())) {
      assert.equal(JSON.parse(line).ready, "meta");
      break;
    }
    // Deno itself reads /proc only with all permissions.
    const environ = new Deno.Command("cat", { args: [`/proc/${child.pid}/environ`] }).outputSync();
    const variables = new TextDecoder().decode(environ.stdout).split("\0");
    for (const pair of Object.entries(runtimeEnvironment("meta", {}))) {
      assert(variables.includes(pair.join("=")), pair[0]);
    }
  } finally {
    child.kill();
    await child.status;
    Deno.removeSync(dir, { recursive: true });
  }
});

Deno.test("The completion script of bash offers commands, flags and values", async () => {
  const { out: script } = await pegasus("completion", "bash");
  const complete = async (...words: string[]) => {
    const call = 'COMP_WORDS=("$0" "$@"); COMP_CWORD=$#; _pegasus; echo "${COMPREPLY[*]}"';
    const args = ["-c", `eval "$(cat)"; ${call}`, "pegasus", ...words];
    const bash = new Deno.Command("bash", { args, stdin: "piped", stdout: "piped" }).spawn();
    await new Response(script).body!.pipeTo(bash.stdin);
    return (await new Response(bash.stdout).text()).trim();
  };
  assert.equal(await complete("oneb"), "onebox");
  assert.equal(await complete("onebox", "stat"), "status");
  assert.equal(await complete("replica", "--log-lev"), "--log-level");
  assert.equal(await complete("meta", "--log-format", ""), "text json");
});

Deno.test("The shell responds to a piped command while the pipe is still open", async () => {
  const args = ["run", "--quiet", "--allow-all", MAIN, "shell", "--meta=127.0.0.1:1"];
  const shell = new Deno.Command(Deno.execPath(), { args, stdin: "piped", stdout: "piped" })
    .spawn();
  const [input, output] = [shell.stdin.getWriter(), shell.stdout.getReader()];
  await input.write(new TextEncoder().encode("version\n"));
  assert(new TextDecoder().decode((await output.read()).value).includes(VERSION));
  await input.close();
  assert.equal((await shell.status).code, 0);
  await output.cancel();
});

Deno.test("pegasus --version tells the version of deno.json", async () => {
  const config = Deno.readTextFileSync(new URL("../../../deno.json", import.meta.url));
  assert.equal(VERSION, JSON.parse(config).version);
  const { code, out } = await pegasus("version");
  assert.equal(code, 0);
  assert(out.startsWith(`pegasus ${VERSION} `), out);
  const git = new Deno.Command("git", { args: ["-C", ROOT, "rev-parse", "HEAD"] }).outputSync();
  const commit = new TextDecoder().decode(git.stdout).slice(0, 8);
  if (git.success) assert(out.includes(`commit ${commit}`), out);
});

Deno.test("pegasus refuses unknown roles and flags with a suggestion and exit code 2", async () => {
  const role = await pegasus("oneboks");
  assert.equal(role.code, 2);
  assertNames(role.err, '"oneboks"', '"onebox"');
  const flag = await pegasus("onebox", "--replica=2");
  assert.equal(flag.code, 2);
  assertNames(flag.err, '"--replica"', '"--replicas"');
  const command = await pegasus("--role=onebox", "statsu");
  assert.equal(command.code, 2);
  assertNames(command.err, '"status"');
  assert.equal((await pegasus()).code, 2);
});

Deno.test("A server says in one line that it cannot write its log file", async () => {
  const dir = Deno.makeTempDirSync();
  const file = `${dir}/nothing/x`;
  for (const role of ["meta", "replica"]) {
    const { code, err } = await pegasus(role, `--log-file=${file}`);
    assert.equal(code, 1);
    const line = `Cannot write the --log-file "${file}": No such file`;
    assert(err.startsWith(line) && err.indexOf("\n") === err.length - 1, err);
  }
  Deno.removeSync(dir, { recursive: true });
});

Deno.test("pegasus meta takes no flag for the file of its state", async () => {
  const dir = Deno.makeTempDirSync();
  for (const words of [["--export", `--data-dir=${dir}/m`], [`--data-dir=${dir}/m`, "--import"]]) {
    const { code, err } = await pegasus("meta", ...words);
    assert.equal(code, 2, err);
    assert.match(err, /^Flag "--(export|import)" requires a file: use --(export|import)=FILE\n$/);
  }
  assert.deepEqual([...Deno.readDirSync(dir)], []);
  Deno.removeSync(dir);
});
