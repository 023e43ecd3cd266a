// A log-in with a Kerberos ticket leaves no memory behind, nor does a refused one.

import assert from "node:assert/strict";
import { KeyCentre } from "../support/key_centre.ts";
import { needs } from "../support/requirements.ts";

const PROGRAM = new URL("../support/log_ins.ts", import.meta.url).pathname;
const SERVICE = "pegasus/db.test";

Deno.test(
  "Kerberos: thousands of log-ins leave less than half a kilobyte each",
  needs("kerberos"),
  async () => {
    await using centre = await KeyCentre.start();
    const server = await centre.keytab("server.keytab", SERVICE);
    await centre.logIn(await centre.keytab("people.keytab", "ada"), "ada");
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: [
        "run",
        "--no-prompt",
        "-A",
        "--v8-flags=--expose-gc",
        PROGRAM,
        server,
        SERVICE,
        "3000",
      ],
    }).output();
    const [said, problem] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
    assert.equal(code, 0, problem);
    assert.ok(Number(said) < 512, `${said} bytes a log-in`);
    assert.notEqual(said!.trim(), "");
    console.log(`${Math.round(Number(said))} bytes a log-in`);
  },
);
