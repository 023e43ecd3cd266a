// Objects as files of HDFS, over WebHDFS. The namenode names a datanode for every body, and only hosts that the operator
// allows get one. An object is written under another name and renamed over the old one in one step.
// docs/operate/backup-restore.md, "Backup repositories".

import { fromUtf8 } from "../../src/base/bytes.ts";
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
import { checkPut } from "./record_text.ts";

/** Where objects are, and who asks. */
export interface WebHdfsPlace {
  /** "http://namenode.example:9870" */
  readonly endpoint: string;
  /** Absolute, without a "/" at its end. */
  readonly folder: string;
  /** Hosts that may be sent to, beside the namenode's; "*.example" is all below it. */
  readonly datanodes: readonly string[];
  /** Name for clusters without log-in; "" = none. */
  readonly user: string;
  /** Delegation token; "" = none. */
  readonly token: string;
  /** What others put there is to be read, all of it: a name that cannot be read ends a listing. */
  readonly isForeign?: boolean;
}

/** Java's exceptions, by the end of their names. */
const KINDS: Readonly<Record<string, StoreProblemKind>> = {
  FileNotFoundException: "absent",
  AccessControlException: "denied",
  SecurityException: "denied",
  InvalidToken: "denied",
  AuthorizationException: "denied",
  ParentNotDirectoryException: "denied",
  FileAlreadyExistsException: "denied",
  PathComponentTooLongException: "denied",
  MaxDirectoryItemsExceededException: "full",
  DSQuotaExceededException: "full",
  NSQuotaExceededException: "full",
  QuotaExceededException: "full",
  SafeModeException: "busy",
  RetriableException: "busy",
  StandbyException: "busy",
};

/** Holds what is being written; no object has "~" in its name. */
const NEW = "new~";
/** What a process left there when it was killed goes after so long. */
const LEFT_OVER_MS = 24 * 3600 * 1000;
/** Another process may remove an empty folder just before it is needed. */
const RENAMES_MAX = 5;

/** Backups hold rows and password verifiers, and by default WebHDFS lets everyone read what it creates. */
const PRIVATE_FILE = { permission: "600" };
const PRIVATE_FOLDER = { permission: "700" };

interface FileStatus {
  readonly pathSuffix: string;
  readonly type: "FILE" | "DIRECTORY";
  readonly length: number;
  readonly modificationTime: number;
}

type Query = Readonly<Record<string, string>>;

/** See the file comment. */
export class WebHdfsStore implements ObjectStore {
  readonly #place: WebHdfsPlace;
  readonly #patience: Patience;
  /** Folders that were there when this process looked. */
  readonly #folders = new Set<string>();
  #isTidy = false;

  constructor(place: WebHdfsPlace, patience: Patience = USUAL_PATIENCE) {
    this.#place = place;
    this.#patience = patience;
  }

  async put(name: string, body: Uint8Array, sha256: string): Promise<void> {
    checkPut(name, body, sha256);
    const what = `write ${name}`;
    const temporary = `${NEW}/${crypto.randomUUID()}`;
    try {
      const query = { overwrite: "true", ...PRIVATE_FILE };
      const answer = await this.#carry(what, "CREATE", temporary, query, body);
      if (answer.status !== 201 && answer.status !== 200) throw this.#problem(what, answer);
      await this.#checkStored(what, temporary, body.length);
      if (!this.#isTidy) await this.#removeLeftOvers(temporary);
      this.#isTidy = true;
      await this.#rename(what, temporary, name, body.length);
    } catch (error) {
      await this.#delete(what, temporary).catch(() => {});
      throw error;
    }
  }

  async get(name: string, range?: ByteRange): Promise<Uint8Array> {
    checkName(name);
    const what = `read ${name}`;
    const query: Query = range === undefined
      ? {}
      : { offset: String(range.offset), length: String(Math.max(1, range.length)) };
    const answer = await this.#carry(what, "OPEN", name, query);
    if (answer.status === 200) return answer.body.subarray(0, range?.length);
    // A range that begins at the end is an error there.
    const isBeyond = range !== undefined &&
      ["IOException", "EOFException"].includes(exceptionOf(answer)) &&
      range.offset >= (await this.#look(what, name)).length;
    if (isBeyond) return new Uint8Array();
    throw this.#problem(what, answer);
  }

  async *list(prefix: string, after = ""): AsyncIterable<ListedObject> {
    const read = (folder: string) => this.#read(`list ${prefix}`, folder);
    for await (const { name, bytes, modifiedAt } of walkNames(read, prefix, after)) {
      yield { name, bytes, modifiedAt };
    }
  }

  async remove(names: readonly string[]): Promise<void> {
    names.forEach(checkName);
    const folders = new Set<string>();
    for (const name of names) {
      await this.#delete(`remove ${name}`, name);
      folders.add(name.slice(0, Math.max(0, name.lastIndexOf("/"))));
    }
    for (const folder of folders) {
      if (folder === "") continue;
      // One that is in use stays: HttpFS says that as if it could not answer now.
      await this.#delete(`remove ${folder}`, folder, 1).catch(() => {});
      this.#folders.delete(folder);
    }
  }

  /** A DataNode of Hadoop 2.7 responds with "201 Created" even if it could not write the last blocks. */
  async #checkStored(what: string, name: string, bytes: number): Promise<void> {
    const { length } = await this.#look(what, name);
    if (length === bytes) return;
    throw new StoreProblem(
      "full",
      `Cannot ${what}: HDFS stored only ${length} of ${bytes} bytes; check the space quota and the DataNodes`,
    );
  }

  /** Gives a file its name, in place of one that has it. */
  async #rename(what: string, from: string, to: string, bytes: number): Promise<void> {
    const folder = to.slice(0, Math.max(0, to.lastIndexOf("/")));
    const query = { destination: `${this.#place.folder}/${to}`, renameoptions: "OVERWRITE" };
    for (let tries = 1;; tries++) {
      if (!this.#folders.has(folder)) {
        const made = await this.#tell(what, "PUT", "MKDIRS", folder, PRIVATE_FOLDER);
        if (made.status !== 200 || saysFalse(made)) throw this.#problem(what, made);
        this.#folders.add(folder);
      }
      const answer = await this.#tell(what, "PUT", "RENAME", from, query);
      if (answer.status === 200 && !saysFalse(answer)) return;
      this.#folders.delete(folder);
      const isRefused = answer.status !== 200;
      if (isRefused && exceptionOf(answer) !== "FileNotFoundException") {
        throw this.#problem(what, answer);
      }
      // HttpFS does not know how to replace, and a rename whose answer was lost is not done twice. An object has one
      // content for ever, so the one there will do.
      const there = await this.#look(what, to).catch(() => undefined);
      if (there?.length === bytes) return await this.#delete(what, from);
      if (there !== undefined && !isRefused) await this.#delete(what, to);
      if (tries === RENAMES_MAX) throw this.#problem(what, answer);
    }
  }

  /** @returns Whether or not it was there. */
  async #delete(what: string, name: string, triesMax?: number): Promise<void> {
    const query = { recursive: "false" };
    const answer = await this.#tell(what, "DELETE", "DELETE", name, query, triesMax);
    if (answer.status !== 200 && kindOf(answer) !== "absent") throw this.#problem(what, answer);
  }

  async #look(what: string, name: string): Promise<FileStatus> {
    const answer = await this.#tell(what, "GET", "GETFILESTATUS", name);
    if (answer.status !== 200) throw this.#problem(what, answer);
    return (jsonOf(answer) as { FileStatus: FileStatus }).FileStatus;
  }

  /** Entries of a folder, as {@link walkNames} wants them. */
  async #read(what: string, folder: string) {
    const answer = await this.#tell(what, "GET", "LISTSTATUS", folder.replace(/\/$/, ""));
    if (answer.status === 404 && kindOf(answer) === "absent") return [];
    if (answer.status !== 200) throw this.#problem(what, answer);
    const { FileStatuses } = jsonOf(answer) as { FileStatuses: { FileStatus: FileStatus[] } };
    // Of a file it gives the file itself, without a name.
    return FileStatuses.FileStatus.filter(({ pathSuffix: name }) =>
      name !== "" && this.#takes(name)
    )
      .map(({ pathSuffix, type, length, modificationTime }) => ({
        name: folder + pathSuffix + (type === "DIRECTORY" ? "/" : ""),
        bytes: length,
        modifiedAt: modificationTime,
      }));
  }

  /** @throws {StoreProblem} `wrong` */
  #takes(name: string): boolean {
    if (name === NEW) return false;
    if (this.#place.isForeign === true) checkName(name);
    return /^[\w.=%-]+$/.test(name);
  }

  /** Ages are measured against the file `newest`, because this machine's clock may differ from that of the namenode. */
  async #removeLeftOvers(newest: string): Promise<void> {
    const what = `tidy ${NEW}`;
    const answer = await this.#tell(what, "GET", "LISTSTATUS", NEW);
    if (answer.status !== 200) return;
    const { FileStatuses } = jsonOf(answer) as { FileStatuses: { FileStatus: FileStatus[] } };
    const all = FileStatuses.FileStatus;
    const now = all.find((one) => `${NEW}/${one.pathSuffix}` === newest)?.modificationTime ?? 0;
    for (const { pathSuffix, modificationTime } of all) {
      if (now - modificationTime < LEFT_OVER_MS) continue;
      await this.#delete(what, `${NEW}/${pathSuffix}`).catch(() => {});
    }
  }

  /** Asks the namenode what it answers itself. */
  #tell(
    what: string,
    method: string,
    op: string,
    name: string,
    query: Query = {},
    triesMax?: number,
  ) {
    const question = this.#question(method, op, name, query);
    return ask(what, () => Promise.resolve(question), this.#patience, triesMax, namesCause);
  }

  /** Asks the namenode where a body goes or comes from, and then that datanode. */
  async #carry(what: string, op: "CREATE" | "OPEN", name: string, query: Query, body?: Uint8Array) {
    const method = op === "CREATE" ? "PUT" : "GET";
    let answered: Answer | undefined;
    const make = async (): Promise<Question> => {
      const sent = await this.#tell(what, method, op, name, { ...query, noredirect: "true" });
      // HttpFS before Hadoop 3.3 sends the file itself.
      const isFile = op === "OPEN" && /octet-stream/.test(sent.headers.get("content-type") ?? "");
      const url = sent.headers.get("location") ??
        (sent.status === 200 && !isFile
          ? String((jsonOf(sent) as { Location?: unknown }).Location)
          : "");
      answered = url === "" ? sent : undefined;
      if (answered !== undefined) throw ANSWERED;
      this.#checkDatanode(what, url);
      const headers = new Headers({ "content-type": "application/octet-stream" });
      return body === undefined ? { url, method, headers } : { url, method, headers, body };
    };
    try {
      return await ask(what, make, this.#patience, undefined, namesCause);
    } catch (error) {
      if (error === ANSWERED) return answered!;
      throw error;
    }
  }

  /** A false namenode must not choose where rows are sent. */
  #checkDatanode(what: string, url: string): void {
    const [name, node] = [
      new URL(this.#place.endpoint),
      URL.canParse(url) ? new URL(url) : undefined,
    ];
    const isAllowed = node?.protocol === name.protocol &&
      (node.hostname === name.hostname ||
        this.#place.datanodes.some((allowed) =>
          allowed.startsWith("*.")
            ? node.hostname.endsWith(allowed.slice(1))
            : node.hostname === allowed
        ));
    if (isAllowed) return;
    const where = node === undefined ? "nowhere" : `to ${node.protocol}//${node.host}`;
    throw new StoreProblem(
      "denied",
      `Cannot ${what}: the namenode redirected ${where}, which "datanodes" does not allow`,
    );
  }

  #problem(what: string, answer: Answer): StoreProblem {
    const exception = exceptionOf(answer);
    const detail = answer.status === 404 && exception === ""
      ? `${this.#place.endpoint} does not serve WebHDFS; use the NameNode's HTTP port, such as 9870`
      : detailOf(answer, this.#place.token);
    const status = `HTTP status ${answer.status} ${exception}`.trimEnd();
    const isToken = this.#place.token !== "" &&
      (exception === "InvalidToken" || /token.*(expired|found in cache)/i.test(detail));
    const advice = isToken
      ? '; if the delegation token has expired, write a new one to "token-file" on every server'
      : "";
    return new StoreProblem(
      kindOf(answer),
      `Cannot ${what} in the repository: ${status}${detail && `: ${detail}`}${advice}`,
    );
  }

  #question(method: string, op: string, name: string, query: Query): Question {
    const { endpoint, folder, user, token } = this.#place;
    const url = new URL(`${endpoint}/webhdfs/v1${folder}${name === "" ? "" : `/${pathOf(name)}`}`);
    const who: Query = token !== ""
      ? { delegation: token }
      : user !== ""
      ? { "user.name": user }
      : {};
    for (const [key, value] of Object.entries({ op, ...who, ...query })) {
      url.searchParams.set(key, value);
    }
    return { url: url.href, method, headers: new Headers() };
  }
}

/** Ends the attempts at a body for which there is no datanode to ask. */
const ANSWERED = new Error("The namenode has responded");

/** A plain "no" comes as a success. */
function saysFalse({ body }: Answer): boolean {
  return body.length > 0 && (jsonOf({ body }) as { boolean?: unknown }).boolean === false;
}

function jsonOf({ body }: Pick<Answer, "body">): unknown {
  try {
    return JSON.parse(fromUtf8(body)) ?? {};
  } catch {
    return {};
  }
}

/** "FileNotFoundException"; "" if the answer names none. */
function exceptionOf(answer: Answer): string {
  const { RemoteException } = jsonOf(answer) as { RemoteException?: { exception?: unknown } };
  return /^\w{1,80}$/.exec(String(RemoteException?.exception ?? ""))?.[0] ?? "";
}

/** The first line of an exception's message, before the stack trace. It is dropped if it could reveal the token. */
function detailOf(answer: Answer, token: string): string {
  const { RemoteException } = jsonOf(answer) as { RemoteException?: { message?: unknown } };
  const message = String(RemoteException?.message ?? "");
  if (token !== "" && (message.includes(token) || message.includes("delegation="))) return "";
  return /^\P{C}{0,300}/u.exec(message)![0];
}

/** HttpFS reports with the status 500 what a NameNode reports with 403, such as a missing permission. */
function namesCause(answer: Answer): boolean {
  return (KINDS[exceptionOf(answer)] ?? "busy") !== "busy";
}

function kindOf(answer: Answer): StoreProblemKind {
  const exception = exceptionOf(answer);
  const known = KINDS[exception];
  if (known !== undefined) return known;
  // Hadoop responds with 403 to every I/O error, and a DataNode reports safe mode as a plain RemoteException.
  if (answer.status === 403 && exception !== "") return "busy";
  // A 404 without FileNotFoundException comes from a wrong port or a proxy, so the file may well exist.
  return [401, 403, 404].includes(answer.status) ? "denied" : "wrong";
}
