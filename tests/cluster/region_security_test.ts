// A table is shipped between two clusters that ask who is there, each with an authority of its own: what is wrong is told and
// leaks nothing, and what is renewed needs no restart. docs/operate/cross-region-replication.md, "Authentication".

import assert from "node:assert/strict";
import { makeAuthority, makeCertificate } from "../../roles/tools/onebox/certificates.ts";
import {
  type Cluster,
  Err,
  openCluster,
  type StoreError,
  type Table,
} from "../../src/client/mod.ts";
import { clientDialSecurity } from "../../src/rpc/identity/security.ts";
import { CLUSTER_USER } from "../../src/schema/access.ts";
import { type TestCluster, withCluster } from "../support/harness.ts";
import { waitForSuccess } from "../support/wait.ts";
import { assertNames } from "../support/errors.ts";

const TABLE = "orders";

/** What the servers of a cluster show, and what they show to the other one. */
class Site {
  readonly secret = crypto.randomUUID();
  readonly peers: string;
  ca = "";

  constructor(readonly name: string, readonly dir: string) {
    this.peers = `${dir}/peers`;
  }

  async make(): Promise<void> {
    this.ca = Deno.readTextFileSync(await makeAuthority(this.dir));
    await this.renew();
    Deno.mkdirSync(this.peers);
    Deno.writeTextFileSync(`${this.dir}/secret`, `${this.secret}\n`, { mode: 0o600 });
  }

  /** Another certificate for all servers. */
  renew(): Promise<unknown> {
    return makeCertificate(this.dir, "pegasus-server", true);
  }

  get options() {
    const auth = { user: CLUSTER_USER, password: this.secret };
    const settings = {
      "auth": "required",
      "cluster-secret-file": `${this.dir}/secret`,
      "tls-cert": `${this.dir}/pegasus-server.pem`,
      "tls-key": `${this.dir}/pegasus-server.key`,
      "tls-ca": `${this.dir}/ca.pem`,
      "peer-dir": this.peers,
    };
    const dial = clientDialSecurity(auth, { ca: this.ca, cert: "", key: "" });
    return { replicas: 1, settings, dial };
  }

  open(meta: readonly string[]): Cluster {
    const auth = { user: CLUSTER_USER, password: this.secret };
    return openCluster({ meta: [...meta], timeoutMs: 20_000, tls: { ca: this.ca }, auth });
  }

  /** What it shows to another cluster, and which servers it trusts there. */
  knows(name: string, password: string, ca: string): void {
    Deno.writeTextFileSync(`${this.peers}/${name}.password`, `${password}\n`, { mode: 0o600 });
    Deno.writeTextFileSync(`${this.peers}/${name}.pem`, ca);
  }
}

/** A cluster as its administrator has it. */
interface Side {
  readonly site: Site;
  readonly processes: TestCluster;
  readonly root: Cluster;
}

/** Begins to ship, with everything wrong that can be, one after the other. */
async function begin(west: Side, east: Side): Promise<void> {
  const [here, there] = [west.site, east.site];
  const { regions } = west.root.admin;
  const share = () =>
    regions.share(TABLE, "east").then(
      () => "",
      ({ message }: StoreError) => message,
    );
  assertNames(await share(), "east.pem", "--peer-dir");
  await east.root.admin.users.create("dup_west", { password: "the right one" });
  here.knows("east", "the wrong one", there.ca);
  await waitForSuccess("a wrong password is told", async () => /password/i.test(await share()));
  here.knows("east", "the right one", here.ca);
  await waitForSuccess(
    "an unknown authority is told",
    async () => /certificate/i.test(await share()),
  );
  here.knows("east", "the right one", there.ca);
  await waitForSuccess(
    "what is for an administrator there is told",
    async () => /^ACL_DENY.*add_cluster/.test(await share()),
  );
  await east.root.admin.regions.add("east", 2, [], true);
  await east.root.admin.regions.add("west", 1, west.processes.metas);
  assert.match(await share(), /create orders -p 2 -r 1; grant dup_west duplicate orders/);
  await east.root.admin.createTable(TABLE, { partitionCount: 2, replicaCount: 1 });
  await east.root.admin.users.grant("dup_west", ["duplicate"], TABLE);
  assert.equal(await share(), "");

  // Users are not shipped. That of west may not see who is known in east, but the users that the table names there.
  await west.root.admin.users.create("app", { password: "of the program" });
  await west.root.admin.users.grant("app", ["read"], TABLE);
  const refused = async () => (await regions.share(TABLE, "east")).users;
  assert.deepEqual(await refused(), [{ name: "app", there: "barred" }]);
  await east.root.admin.users.create("app", { password: "of the program" });
  await east.root.admin.users.grant("app", ["read"], TABLE);
  assert.deepEqual(await refused(), []);
}

/** West cannot change the permissions of east, so it says what remains there. */
async function revoke(west: Side, east: Side): Promise<void> {
  const [here, there] = [west.root.admin.users, east.root.admin.users];
  const leaves = (change: Promise<void>, command: string) =>
    assert.rejects(change, ({ code, message }) => {
      assertNames(message, `pegasus shell --meta ${east.processes.metas} -e "${command}"`);
      return code === Err.OUTCOME_UNKNOWN;
    });
  const isRevokedHere = () => assert.rejects(here.revoke("app", ["read"], TABLE), /not granted/);
  await leaves(here.revoke("app", ["read"], TABLE), "revoke app read orders");
  await isRevokedHere();
  await here.grant("app", ["read"], TABLE);
  await there.revoke("app", ["read"], TABLE);
  await here.revoke("app", ["read"], TABLE);

  for (const users of [here, there]) {
    await users.createRole("staff");
    await users.grantRole("staff", "app");
    await users.grant("role:staff", ["read"], TABLE);
  }
  await leaves(here.revokeRole("staff", "app"), "revoke_role staff app");
  const cleared = { delete: ["replica_access_controller.read_users"] };
  await leaves(west.root.admin.updateEnvs(TABLE, cleared), "revoke role:staff read orders");

  await east.processes.stop("m1");
  await here.grant("app", ["read"], TABLE);
  await leaves(here.revoke("app", ["read"], TABLE), "revoke app read orders");
  await isRevokedHere();
  await east.processes.start("m1");
}

async function story(west: Side, east: Side): Promise<void> {
  const [ours, theirs] = [west, east].map(({ root }) => root.table(TABLE)) as [Table, Table];
  const arrives = (name: string) =>
    waitForSuccess(`${name} arrives`, () => theirs.exist(name, "s"));
  await west.root.admin.createTable(TABLE, { partitionCount: 2, replicaCount: 1 });
  await ours.set("before", "s", "v");
  await west.root.admin.regions.add("west", 1, [], true);
  await west.root.admin.regions.add("east", 2, east.processes.metas);
  await begin(west, east);
  await arrives("before");
  await revoke(west, east);
  const detail = async () => {
    const [dup] = await west.root.admin.regions.status(TABLE);
    return dup!.streams.map(({ state, detail }) => `${state} ${detail}`).join();
  };

  // A password that was changed there only: connections end, and streams wait.
  await east.root.admin.users.setPassword("dup_west", "another one");
  await waitForSuccess("the refusal is told", async () => {
    await ours.set("meanwhile", "s", "v");
    return /UNAUTHENTICATED/.test(await detail());
  });
  await ours.set("refused", "s", "v");
  assert.equal(await theirs.exist("refused", "s"), false);
  west.site.knows("east", "another one", east.site.ca);
  await arrives("refused");

  // Another certificate.
  await east.site.renew();
  await east.processes.stop("r1");
  await east.processes.start("r1");
  await ours.set("renewed", "s", "v");
  await arrives("renewed");

  // The other way round, as after a switch.
  await west.root.admin.users.create("dup_east", { password: "the way back" });
  await west.root.admin.users.grant("dup_east", ["duplicate"], TABLE);
  east.site.knows("west", "the way back", west.site.ca);
  await waitForSuccess(
    "east takes the writes",
    () => west.root.admin.regions.switchTo(TABLE, "east").then(() => true),
  );
  await theirs.set("back", "s", "v");
  await waitForSuccess("west follows", () => ours.exist("back", "s"));
}

Deno.test("two clusters with passwords and authorities of their own ship a table, and say what is wrong", async () => {
  const dir = Deno.makeTempDirSync({ prefix: "regions-files-" });
  try {
    const sites = [new Site("west", `${dir}/west`), new Site("east", `${dir}/east`)] as const;
    for (const site of sites) await site.make();
    await withCluster(sites[0].options, (first) =>
      withCluster(sites[1].options, async (second) => {
        await using west = sites[0].open(first.metas);
        await using east = sites[1].open(second.metas);
        const [here, there] = sites;
        await story(
          { site: here, processes: first, root: west },
          { site: there, processes: second, root: east },
        );
      }));
  } finally {
    Deno.removeSync(dir, { recursive: true });
  }
});
