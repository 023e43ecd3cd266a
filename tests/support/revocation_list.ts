// Lists of revoked certificates, made with the openssl program, for the authority of roles/tools/onebox/certificates.ts.

async function openssl(dir: string, ...args: string[]): Promise<void> {
  const { success, stderr } = await new Deno.Command("openssl", { args, cwd: dir }).output();
  if (!success) throw new Error(new TextDecoder().decode(stderr));
}

/**
 * Revokes certificates of the authority in `dir`, beside those that it revoked before.
 *
 * @param certificates Paths of their files.
 * @param seconds Until a newer list is due.
 * @returns The whole list as PEM text.
 */
export async function revoke(
  dir: string,
  certificates: readonly string[],
  seconds = 86_400,
): Promise<string> {
  const index = `${dir}/index.txt`;
  const settings = { database: index, crlnumber: `${dir}/crlnumber`, default_md: "sha256" };
  const lines = Object.entries(settings).map(([name, value]) => `${name} = ${value}`);
  Deno.writeTextFileSync(`${dir}/ca.cnf`, `[ca]\ndefault_ca = own\n[own]\n${lines.join("\n")}\n`);
  Deno.writeTextFileSync(index, "", { append: true });
  Deno.writeTextFileSync(`${dir}/crlnumber`, "01\n");
  const own = ["ca", "-config", "ca.cnf", "-cert", "ca.pem", "-keyfile", "ca.key"];
  for (const certificate of certificates) await openssl(dir, ...own, "-revoke", certificate);
  await openssl(dir, ...own, "-gencrl", "-crlsec", String(seconds), "-out", "crl.pem");
  return Deno.readTextFileSync(`${dir}/crl.pem`);
}
