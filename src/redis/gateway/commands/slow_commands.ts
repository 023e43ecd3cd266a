// SLOWLOG and LATENCY: commands that took long at this front. A user sees their own ones; administrators see all, and
// may forget them. docs/develop/redis-compatibility.md, "INFO and statistics".

import type { Args } from "../../evaluator/values/arguments.ts";
import {
  array,
  bytes,
  integer,
  mapReply,
  refusal,
  type Reply,
  textReply,
} from "../../evaluator/values/reply.ts";
import type { Client } from "../client.ts";
import type { SlowCommand } from "../counts.ts";
import { forAdministrators, isAdministrator, needAdministrator } from "./administrators.ts";
import { bySubcommand, integerOf, type OwnCommand, ownCommandsOf, wordOf } from "./own_command.ts";

const SHOWN = 10;
/** What LATENCY knows as the reason: a front has no others. */
const EVENT = "command";

async function shownTo(client: Client): Promise<readonly SlowCommand[]> {
  const { slow } = client.host.counts;
  if (slow.length === 0 || await isAdministrator(client)) return slow;
  const own = client.account!.identity();
  return slow.filter(({ user }) => user === own);
}

async function get(client: Client, [count]: Args): Promise<Reply> {
  const most = count === undefined ? SHOWN : integerOf(count, -1);
  if (most === undefined) return refusal("ERR count should be greater than or equal to -1");
  const all = await shownTo(client);
  const shown = most < 0 ? all : all.slice(0, most);
  return array(shown.map(({ id, at, micros, words, remote, client }) =>
    array([
      ...[id, at, micros].map(integer),
      array(words.map(bytes)),
      textReply(remote),
      textReply(client),
    ])
  ));
}

const SLOWLOG = bySubcommand("slowlog", {
  get: { arity: -2, run: get },
  len: { arity: 2, run: async (client) => integer((await shownTo(client)).length) },
  reset: forAdministrators(({ host }) => host.counts.slow = []),
});

function latest({ host: { counts } }: Client): Reply {
  const last = counts.slowSeconds.at(-1);
  if (last === undefined) return array([]);
  const numbers = [last.at, last.ms, counts.slowestMs].map(integer);
  return array([array([textReply(EVENT), ...numbers])]);
}

function history({ host: { counts } }: Client, [event]: Args): Reply {
  if (wordOf(event) !== EVENT) return array([]);
  return array(counts.slowSeconds.map(({ at, ms }) => array([integer(at), integer(ms)])));
}

/** How long calls of commands took, of all or of those named. */
function histogram({ host: { counts } }: Client, names: Args): Reply {
  const wanted = names.map(wordOf);
  const items = [...counts.commands].flatMap(([name, count]): Reply[] => {
    if (count.calls === 0 || (wanted.length > 0 && !wanted.includes(name))) return [];
    const times: Reply = { kind: "map", items: count.histogram().flat().map(integer) };
    return [textReply(name), mapReply({ calls: integer(count.calls), histogram_usec: times })];
  });
  return { kind: "map", items };
}

function doctor({ host: { counts: { settings, slowSeconds, slowestMs } } }: Client): Reply {
  if (settings.latencyMs === 0) {
    return textReply(
      "Latency monitoring is disabled. Enable it with CONFIG SET latency-monitor-threshold " +
        "MILLISECONDS.",
    );
  }
  if (slowSeconds.length === 0) {
    return textReply(`No command took ${settings.latencyMs} ms or more.`);
  }
  return textReply(
    `Commands took up to ${slowestMs} ms, in ${slowSeconds.length} different seconds. SLOWLOG GET names ` +
      "them; the servers' metrics tell whether disks, the network or a full shard are the reason.",
  );
}

/** Letters in the longest line of {@link graph}. */
const GRAPH_WIDTH = 50;

/** LATENCY GRAPH: a line for each second in which commands were slow. */
function graph({ host: { counts, now } }: Client, [event]: Args): Reply {
  const { slowSeconds, slowestMs } = counts;
  if (wordOf(event) !== EVENT || slowSeconds.length === 0) {
    return textReply(`No samples available for event '${wordOf(event)}'`);
  }
  const highest = Math.max(...slowSeconds.map(({ ms }) => ms));
  const lines = slowSeconds.map(({ at, ms }) => {
    const bar = "#".repeat(Math.ceil(GRAPH_WIDTH * ms / highest));
    return `${Math.floor(now() / 1000) - at} s ago ${bar} ${ms} ms`;
  });
  return textReply([`${EVENT}: up to ${slowestMs} ms`, ...lines].join("\n"));
}

const LATENCY = bySubcommand("latency", {
  latest: { arity: 2, run: latest },
  history: { arity: 3, run: history },
  histogram: { arity: -2, run: histogram },
  doctor: { arity: 2, run: doctor },
  graph: { arity: 3, run: graph },
  reset: {
    arity: -2,
    run: async (client, events) => {
      await needAdministrator(client);
      const isMeant = events.length === 0 || events.some((event) => wordOf(event) === EVENT);
      return integer(isMeant && client.host.counts.forgetSeconds() ? 1 : 0);
    },
  },
});

const command = ownCommandsOf("server");

export const SLOW_COMMANDS: readonly OwnCommand[] = [
  command("slowlog", -2, "admin loading stale", SLOWLOG),
  command("latency", -2, "admin loading stale", LATENCY),
];
