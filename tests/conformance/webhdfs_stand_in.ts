// Stands in for a Hadoop cluster: WebHDFS as it is documented, with the failures of tests/external/hdfs_test.ts, and HttpFS as
// HttpFSServer.java and HttpFSExceptionProvider.java of Hadoop 3.2 and 3.3 answer. A namenode and a datanode on loopback
// ports of their own; files in memory.

import { concatBytes } from "../../src/base/bytes.ts";

const SAFE_MODE = "Name node is in safe mode.";

interface Node {
  /** Absent: a folder. */
  body?: Uint8Array;
  modifiedAt: number;
}

interface Options {
  /** HttpFS: cannot rename over what is there, and calls it a fault of its own when a folder is not empty. */
  readonly isHttpFs: boolean;
  /** HttpFS before Hadoop 3.3: knows no "noredirect", and sends a file at once. */
  readonly isOld?: boolean;
  /** Without it requests are refused. */
  readonly token: string;
}

/** See the file comment. */
export class WebHdfsStandIn implements AsyncDisposable {
  /** By absolute path. */
  readonly nodes = new Map<string, Node>([["", { modifiedAt: 0 }]]);
  /** Every request: method, operation, path. */
  readonly asked: string[] = [];
  /** What the next requests get instead of an answer. */
  readonly failures: (() => Response)[] = [];
  /** Operations that are done the next time, and look as if they were not. */
  readonly lostAnswers = new Set<string>();
  /** Host that bodies are sent to. */
  datanodeHost = "127.0.0.1";
  /** Uploads are acknowledged, but their files stay empty, as in Hadoop 2.7. */
  isOverQuota = false;
  isInSafeMode = false;
  readonly #options: Options;
  readonly #name: Deno.HttpServer<Deno.NetAddr>;
  readonly #data: Deno.HttpServer<Deno.NetAddr>;

  constructor(options: Options) {
    this.#options = options;
    const where = { hostname: "127.0.0.1", port: 0, onListen: () => {} };
    this.#name = Deno.serve(where, (request) => this.#answer(request, (q) => this.#meta(q)));
    this.#data = Deno.serve(where, (request) => this.#answer(request, (q) => this.#transfer(q)));
  }

  get endpoint(): string {
    return `http://127.0.0.1:${this.#name.addr.port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#name.shutdown(), this.#data.shutdown()]);
  }

  async #answer(
    request: Request,
    act: (question: Question) => Response | Promise<Response>,
  ): Promise<Response> {
    const url = new URL(request.url);
    const path = decodeURIComponent(url.pathname).replace(/^\/webhdfs\/v1/, "").replace(/\/$/, "");
    const op = url.searchParams.get("op") ?? "";
    this.asked.push(`${request.method} ${op} ${path}`);
    const failure = this.failures.shift();
    try {
      if (failure !== undefined) return failure();
      if (url.searchParams.get("delegation") !== this.#options.token) {
        // The real one repeats what it was given.
        throw new Refusal(401, "SecurityException", `No such token in ${url.search}`);
      }
      const answer = await act({ request, url, path, op, query: url.searchParams });
      return this.lostAnswers.delete(op) ? new Response(null, { status: 502 }) : answer;
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      const { status, exception, message } = error;
      const javaClassName = `org.apache.hadoop.${exception}`;
      return Response.json({ RemoteException: { exception, javaClassName, message } }, { status });
    } finally {
      await request.body?.cancel().catch(() => {});
    }
  }

  #meta({ request, url, path, op, query }: Question): Response | Promise<Response> {
    if (this.isInSafeMode && request.method !== "GET" && op !== "CREATE") {
      throw new Refusal(403, "SafeModeException", SAFE_MODE);
    }
    switch (`${request.method} ${op}`) {
      case "PUT CREATE":
        return this.#redirect(url);
      case "GET OPEN": {
        const { length } = this.#file(path);
        const offset = Number(query.get("offset") ?? 0);
        if (this.#options.isOld === true) return this.#transfer({ request, url, path, op, query });
        if (!this.#options.isHttpFs && offset >= length && length > 0) {
          throw new Refusal(403, "IOException", `Offset=${offset} out of the range [0, ${length})`);
        }
        return this.#redirect(url);
      }
      case "PUT MKDIRS":
        this.#makeFolders(path);
        return Response.json({ boolean: true });
      case "PUT RENAME":
        return this.#rename(path, query);
      case "DELETE DELETE":
        return this.#delete(path, query.get("recursive") === "true");
      case "GET GETFILESTATUS":
        return Response.json({ FileStatus: this.#status(path, "") });
      case "GET LISTSTATUS": {
        if (this.#node(path).body !== undefined) {
          return Response.json({ FileStatuses: { FileStatus: [this.#status(path, "")] } });
        }
        const FileStatus = this.#children(path).map((child) =>
          this.#status(child, child.slice(path.length + 1))
        );
        return Response.json({ FileStatuses: { FileStatus } });
      }
      default:
        throw new Refusal(400, "UnsupportedOperationException", `${op} is not supported`);
    }
  }

  /** The datanode: a file is visible as soon as its first byte has come. */
  async #transfer({ request, path, query }: Question): Promise<Response> {
    if (request.method === "GET") {
      const body = this.#file(path);
      const offset = Number(query.get("offset") ?? 0);
      if (!this.#options.isHttpFs && offset > body.length) {
        throw new Refusal(403, "EOFException", "Cannot seek after EOF");
      }
      const part = body.slice(offset, offset + Number(query.get("length") ?? body.length));
      return new Response(part, { headers: { "content-type": "application/octet-stream" } });
    }
    if (request.headers.get("content-type") !== "application/octet-stream") {
      throw new Refusal(400, "IllegalArgumentException", "Data upload needs an octet-stream");
    }
    if (this.isInSafeMode) {
      throw new Refusal(403, "RemoteException", `${SAFE_MODE}\n\tat org.apache`);
    }
    this.#makeFolders(parentOf(path));
    const node: Node = { body: new Uint8Array(), modifiedAt: Date.now() };
    this.nodes.set(path, node);
    for await (const part of request.body ?? []) node.body = concatBytes([node.body!, part]);
    if (this.isOverQuota) node.body = new Uint8Array();
    return new Response(null, { status: 201 });
  }

  #redirect(url: URL): Response {
    const to = new URL(url);
    to.hostname = this.datanodeHost;
    to.port = String(this.#data.addr.port);
    if (this.#options.isOld !== true && url.searchParams.get("noredirect") === "true") {
      return Response.json({ Location: to.href });
    }
    return new Response(null, { status: 307, headers: { location: to.href } });
  }

  #rename(from: string, query: URLSearchParams): Response {
    const node = this.#node(from);
    const to = query.get("destination")!;
    const replaces = query.get("renameoptions") === "OVERWRITE" && !this.#options.isHttpFs;
    const hasParent = this.nodes.get(parentOf(to))?.body === undefined &&
      this.nodes.has(parentOf(to));
    if (!replaces && (this.nodes.has(to) || !hasParent)) return Response.json({ boolean: false });
    if (!hasParent) throw new Refusal(404, "FileNotFoundException", `${to} has no parent`);
    this.nodes.delete(from);
    this.nodes.set(to, node);
    return replaces ? new Response() : Response.json({ boolean: true });
  }

  #delete(path: string, isRecursive: boolean): Response {
    if (!this.nodes.has(path)) return Response.json({ boolean: false });
    const below = [...this.nodes.keys()].filter((other) => other.startsWith(`${path}/`));
    if (below.length > 0 && !isRecursive) {
      const status = this.#options.isHttpFs ? 500 : 403;
      throw new Refusal(status, "PathIsNotEmptyDirectoryException", `${path} is non empty`);
    }
    for (const each of [path, ...below]) this.nodes.delete(each);
    return Response.json({ boolean: true });
  }

  #makeFolders(path: string): void {
    for (let at = path; at !== ""; at = parentOf(at)) {
      if (this.nodes.get(at)?.body !== undefined) {
        throw new Refusal(403, "ParentNotDirectoryException", `${at} is not a directory`);
      }
      if (!this.nodes.has(at)) this.nodes.set(at, { modifiedAt: Date.now() });
    }
  }

  #children(path: string): string[] {
    return [...this.nodes.keys()].filter((other) => other !== "" && parentOf(other) === path)
      .sort();
  }

  #status(path: string, pathSuffix: string) {
    const { body, modifiedAt } = this.#node(path);
    return {
      pathSuffix,
      type: body === undefined ? "DIRECTORY" : "FILE",
      length: body?.length ?? 0,
      modificationTime: modifiedAt,
    };
  }

  #file(path: string): Uint8Array<ArrayBuffer> {
    const { body } = this.#node(path);
    if (body === undefined) throw new Refusal(404, "FileNotFoundException", `${path} is a folder`);
    return body as Uint8Array<ArrayBuffer>;
  }

  #node(path: string): Node {
    const node = this.nodes.get(path);
    if (node !== undefined) return node;
    throw new Refusal(404, "FileNotFoundException", `File does not exist: ${path}`);
  }
}

interface Question {
  readonly request: Request;
  readonly url: URL;
  readonly path: string;
  readonly op: string;
  readonly query: URLSearchParams;
}

class Refusal extends Error {
  constructor(readonly status: number, readonly exception: string, message: string) {
    super(message);
  }
}

function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}
