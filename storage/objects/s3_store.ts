// Objects in a bucket of any store that speaks S3. Invariant: a body is stored only under the hash that was declared. The
// only importer of the signing library; credentials come from the operator's file, never from variables or a service of
// the machine. docs/operate/backup-restore.md, "Backup repositories".

import { createHash } from "node:crypto";
import { AwsV4Signer } from "aws4fetch";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type Answer, ask, type Patience, type Question, USUAL_PATIENCE } from "./http_exchange.ts";
import {
  type ByteRange,
  checkName,
  type ListedObject,
  type ObjectStore,
  pathOf,
  StoreProblem,
  type StoreProblemKind,
} from "./object_store.ts";
import { walkNames } from "./name_walk.ts";
import { checkPut, sha256Hex } from "./record_text.ts";

/** Where objects are, and who asks. */
export interface S3Place {
  /** "https://s3.east.example" */
  readonly endpoint: string;
  readonly region: string;
  readonly bucket: string;
  /** Before every name: "" or with a "/" at its end. */
  readonly folder: string;
  readonly keyId: string;
  readonly secret: string;
  /** What others put there is to be read, all of it: a name that cannot be read ends a listing. */
  readonly isForeign?: boolean;
}

/** So many names the protocol allows in one request or answer. */
const NAMES_MAX = 1000;
const EMPTY_SHA256 = sha256Hex(new Uint8Array());

/** What the store's own words mean; others are judged by the number of the answer. */
const KINDS: Readonly<Record<string, StoreProblemKind>> = {
  NoSuchKey: "absent",
  NoSuchBucket: "denied",
  InvalidObjectState: "archived",
  BadDigest: "wrong",
  InvalidDigest: "wrong",
  XAmzContentSHA256Mismatch: "wrong",
  QuotaExceeded: "full",
  EntityTooLarge: "full",
  InsufficientStorage: "full",
  XMinioStorageFull: "full",
  InternalError: "busy",
  SlowDown: "busy",
  RequestTimeout: "busy",
};

/** See the file comment. */
export class S3Store implements ObjectStore {
  readonly #place: S3Place;
  readonly #patience: Patience;
  readonly #namesMax: number;
  /** Keys of the day, derived from the secret. */
  readonly #dayKeys = new Map<string, ArrayBuffer>();

  constructor(place: S3Place, patience: Patience = USUAL_PATIENCE, namesMax = NAMES_MAX) {
    this.#place = place;
    this.#patience = patience;
    this.#namesMax = namesMax;
  }

  async put(name: string, body: Uint8Array, sha256: string): Promise<void> {
    checkPut(name, body, sha256);
    // Buckets with Object Lock take nothing without it.
    const headers = { "content-md5": md5Of(body) };
    const sent = { body, sha256, headers };
    const answer = await this.#ask(`write ${name}`, "PUT", this.#keyOf(name), {}, sent);
    if (answer.status !== 200) throw problemOf(`write ${name}`, answer);
  }

  async get(name: string, range?: ByteRange): Promise<Uint8Array> {
    checkName(name);
    // A range of nothing cannot be asked for; the first byte tells whether there is an object.
    const [offset, length] = range === undefined ? [0, Infinity] : [range.offset, range.length];
    const last = offset + Math.max(length, 1) - 1;
    const headers = range === undefined ? undefined : { range: `bytes=${offset}-${last}` };
    const key = this.#keyOf(name);
    const answer = await this.#ask(`read ${name}`, "GET", key, {}, { headers });
    if (answer.status === 416) return new Uint8Array();
    if (answer.status !== 200 && answer.status !== 206) throw problemOf(`read ${name}`, answer);
    // Stores that know no ranges send everything; others send a part and call it 200.
    const told = /^bytes (\d+)-/.exec(answer.headers.get("content-range") ?? "")?.[1];
    const begin = told !== undefined ? Number(told) : answer.status === 206 ? offset : 0;
    if (begin <= offset) return answer.body.subarray(offset - begin, offset - begin + length);
    throw new StoreProblem(
      "wrong",
      `Cannot read ${name}: the repository returned the wrong byte range`,
    );
  }

  /**
   * Servers differ in the order of a listing, and in where one goes on that begins at a name: SeaweedFS goes by folders,
   * rclone by time. So nothing here relies on either.
   */
  async *list(prefix: string, after = ""): AsyncIterable<ListedObject> {
    const read = (from: string) => this.#read(`list ${prefix}`, from);
    yield* walkNames(read, prefix, after, prefix);
  }

  /** All objects whose names begin so if one answer holds them, else those beside folders, and the folders. */
  async #read(what: string, prefix: string): Promise<readonly ListedObject[]> {
    const all = await this.#page(what, { prefix });
    if (all.next === "") return all.entries;
    const entries: ListedObject[] = [];
    for (let token = "";;) {
      const goingOn = token === "" ? {} : { "continuation-token": token };
      const page = await this.#page(what, { prefix, delimiter: "/", ...goingOn });
      entries.push(...page.entries);
      if (page.next === "") return entries;
      if (page.next === token) {
        throw new StoreProblem(
          "wrong",
          `Cannot ${what}: the repository returned the same page twice`,
        );
      }
      token = page.next;
    }
  }

  /** @returns Also the token of the page that follows; "" = it is the last one */
  async #page(
    what: string,
    query: Readonly<Record<string, string>> & { readonly prefix: string },
  ): Promise<{ readonly entries: readonly ListedObject[]; readonly next: string }> {
    const { folder, isForeign = false } = this.#place;
    const prefix = folder + query.prefix;
    const asked = { "list-type": "2", "max-keys": String(this.#namesMax), ...query, prefix };
    const answer = await this.#ask(what, "GET", "", asked, {});
    if (answer.status !== 200) throw problemOf(what, answer);
    const page = fromUtf8(answer.body);
    const entries: ListedObject[] = [];
    for (const [, entry = ""] of page.matchAll(/<Contents>(.*?)<\/Contents>/gs)) {
      const name = fieldOf(entry, "Key").slice(folder.length);
      // Consoles make an empty object for each folder.
      if (isForeign && !name.endsWith("/")) checkName(name);
      if (!isOurs(name)) continue;
      const modifiedAt = Date.parse(fieldOf(entry, "LastModified"));
      entries.push({ name, bytes: Number(fieldOf(entry, "Size")), modifiedAt });
    }
    for (const [, entry = ""] of page.matchAll(/<CommonPrefixes>(.*?)<\/CommonPrefixes>/gs)) {
      const name = fieldOf(entry, "Prefix").slice(folder.length);
      const isInside = name.length > query.prefix.length && name.endsWith("/");
      if (isInside && (isForeign || isOurs(name.slice(0, -1)))) {
        entries.push({ name, bytes: 0, modifiedAt: 0 });
      }
    }
    if (fieldOf(page, "IsTruncated") !== "true") return { entries, next: "" };
    const next = fieldOf(page, "NextContinuationToken");
    if (next !== "") return { entries, next };
    throw new StoreProblem(
      "wrong",
      `Cannot ${what}: the repository returned no continuation token`,
    );
  }

  async remove(names: readonly string[]): Promise<void> {
    names.forEach(checkName);
    for (let i = 0; i < names.length; i += this.#namesMax) {
      const some = names.slice(i, i + this.#namesMax);
      const what = `remove ${some[0]}${some.length > 1 ? ` and ${some.length - 1} more` : ""}`;
      const objects = some.map((name) => `<Object><Key>${this.#keyOf(name)}</Key></Object>`);
      const body = utf8(`<Delete><Quiet>true</Quiet>${objects.join("")}</Delete>`);
      const headers = { "content-md5": md5Of(body) };
      const sha256 = sha256Hex(body);
      const answer = await this.#ask(what, "POST", "", { delete: "" }, { body, sha256, headers });
      if (answer.status !== 200) throw problemOf(what, answer);
      for (const [, entry = ""] of fromUtf8(answer.body).matchAll(/<Error>(.*?)<\/Error>/gs)) {
        if (fieldOf(entry, "Code") === "NoSuchKey") continue;
        throw problemOf(what, { ...answer, status: 403, body: utf8(entry) });
      }
    }
  }

  #keyOf(name: string): string {
    return this.#place.folder + name;
  }

  #ask(
    what: string,
    method: string,
    key: string,
    query: Readonly<Record<string, string>>,
    { body, sha256 = EMPTY_SHA256, headers }: {
      readonly body?: Uint8Array;
      readonly sha256?: string;
      readonly headers?: Readonly<Record<string, string>> | undefined;
    },
  ): Promise<Answer> {
    const { endpoint, bucket, region, keyId, secret } = this.#place;
    const url = new URL(`${endpoint}/${bucket}${key === "" ? "" : `/${pathOf(key)}`}`);
    for (const [name, value] of Object.entries(query)) url.searchParams.set(name, value);
    const make = async (): Promise<Question> => {
      const signer = new AwsV4Signer({
        method,
        url: url.href,
        headers: { ...headers, "x-amz-content-sha256": sha256 },
        accessKeyId: keyId,
        secretAccessKey: secret,
        service: "s3",
        region,
        cache: this.#dayKeys,
      });
      const signed = await signer.sign();
      const question = { url: signed.url.href, method, headers: signed.headers };
      return body === undefined ? question : { ...question, body };
    };
    return ask(what, make, this.#patience);
  }
}

/** Whether a name in the bucket can be one of ours; strangers may have put others there. */
function isOurs(name: string): boolean {
  try {
    checkName(name);
    return true;
  } catch {
    return false;
  }
}

function md5Of(body: Uint8Array): string {
  return createHash("md5").update(body).digest("base64");
}

function fieldOf(xml: string, name: string): string {
  return new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1] ?? "";
}

/** Of the answer only the store's word for the error is told: the rest may repeat what was signed. */
function problemOf(what: string, { status, body }: Answer): StoreProblem {
  const code = /^[A-Za-z0-9]{1,64}$/.exec(fieldOf(fromUtf8(body), "Code"))?.[0] ?? "";
  const byStatus: StoreProblemKind = status === 404
    ? "absent"
    : status === 401 || status === 403
    ? "denied"
    : status === 507
    ? "full"
    : "wrong";
  const said = status >= 300 && status < 400
    ? 'the request was redirected; correct "endpoint" or "region"'
    : KINDS[code] === "archived"
    ? "it is in an archive storage class such as Glacier; retrieve it (RestoreObject), and " +
      "exclude the repository from the bucket's lifecycle rules"
    : `HTTP status ${status}${code === "" ? "" : ` ${code}`}`;
  return new StoreProblem(KINDS[code] ?? byStatus, `Cannot ${what} in the repository: ${said}`);
}
