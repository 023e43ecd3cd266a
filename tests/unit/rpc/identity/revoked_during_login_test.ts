// A revocation also applies to a login that has received its challenge and not yet sent its proof.

import assert from "node:assert/strict";
import { Err } from "../../../../src/base/errors.ts";
import { AccessBook } from "../../../../src/rpc/identity/access_book.ts";
import { secretVerifier } from "../../../../src/rpc/identity/scram.ts";
import { acceptSecurity, clientDialSecurity, OPEN } from "../../../../src/rpc/identity/security.ts";
import { TcpRpcClient } from "../../../../src/rpc/rpc_client.ts";
import { TcpRpcServer } from "../../../../src/rpc/rpc_server.ts";
import { WAIT_MS } from "../../../support/wait.ts";
import { CLIENT, Echo, optionsOf, SERVER } from "../fixture.ts";

const ada = (password) => ({
  name: "ada",
  admin: true,
  verifier: secretVerifier(password),
  createdAt: 1,
});

const CASES = [
  ["succeeds if the user is unchanged", [ada("one")], Err.OK],
  ["fails if the password changes", [ada("two")], Err.UNAUTHENTICATED],
  ["fails if the user is dropped", [], Err.UNAUTHENTICATED],
];

for (const [title, users, expected] of CASES) {
  Deno.test(`A login in progress ${title}`, async () => {
    const book = new AccessBook("a secret of sixteen letters");
    book.update([ada("one")]);
    const verifierOf = book.verifierOf.bind(book);
    book.verifierOf = (name) => (queueMicrotask(() => book.update(users)), verifierOf(name));
    const accept = acceptSecurity({ ...OPEN, auth: "required" }, book);
    const server = new TcpRpcServer({ ...optionsOf(SERVER), accept });
    server.handle(Echo, (request, call) => call.reply(request));
    const dial = clientDialSecurity({ user: "ada", password: "one" });
    const client = new TcpRpcClient({ ...optionsOf(CLIENT), dial });
    try {
      const address = await server.listen("127.0.0.1:0");
      const call = client.call(address, Echo, { body: new Uint8Array(1) }, WAIT_MS);
      assert.equal(await call.then(() => Err.OK, ({ code }) => code), expected);
    } finally {
      await client.close();
      await server.close(0);
    }
  });
}
