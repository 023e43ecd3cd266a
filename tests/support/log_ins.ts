// Logs in with Kerberos tickets again and again, both ends in one process, and prints how many bytes of memory one log-in
// leaves behind. Arguments: key table of the service, its principal, how many times.

import { GssAcceptor, openContext } from "../../src/rpc/identity/gssapi.ts";

const [keytab, service, count] = Deno.args;
const acceptor = await GssAcceptor.open(keytab!);
const nonsense = new Uint8Array(700).fill(3);

async function logIn(): Promise<void> {
  const client = await openContext({ service: service! });
  const server = acceptor.begin();
  const { ticket } = await server.accept(client.token);
  if (ticket === undefined) throw new Error("The ticket was not accepted");
  server.unwrap(await client.seal("a user"));
  client.close();
  server.close();
  const refused = acceptor.begin();
  await refused.accept(nonsense).then(() => Deno.exit(1), () => refused.close());
}

const word = "usize" as const;
const { symbols } = Deno.dlopen("libc.so.6", {
  mallinfo2: {
    parameters: [],
    result: { struct: [word, word, word, word, word, word, word, word, word, word] },
  },
});

/** Bytes that were allocated and not given back, JavaScript's own left out as far as they can be. */
function allocated(): number {
  (globalThis as unknown as { gc(): void }).gc();
  const inUse = 7;
  return Number(new BigUint64Array(symbols.mallinfo2().buffer)[inUse]);
}

for (let i = 0; i < 500; i++) await logIn();
const before = allocated();
for (let i = 0; i < Number(count); i++) await logIn();
console.log((allocated() - before) / Number(count));
