// `pegasus completion bash|zsh|fish`: a completion script, generated from the declarations of commands and flags.

import { type AnySetting, keyOf } from "../../src/config/field.ts";
import type { ServerRole } from "../../src/config/group.ts";
import { CONFIG_FLAG } from "../../src/config/load.ts";
import { declaredSettings } from "../../src/config/settings.ts";
import { FLAGS as BENCH_FLAGS } from "../tools/bench/flags.ts";
import { FLAGS as BULK_FLAGS } from "../tools/bulk/flags.ts";
import { FLAGS as MIGRATE_FLAGS } from "../tools/migrate/flags.ts";
import { FLAGS as BACKUP_FLAGS } from "../offline/backup_tool.ts";
import { COMMANDS as ONEBOX_COMMANDS } from "../tools/onebox/main_onebox.ts";
import { FLAGS as ONEBOX_FLAGS } from "../tools/onebox/options.ts";
import { FLAGS as HEALTH_FLAGS } from "../server/health.ts";
import { ACTIONS as CERT_COMMANDS, FLAGS as CERT_FLAGS } from "../tools/setup/cert.ts";
import { ACTIONS as CLUSTER_COMMANDS, FLAGS as CLUSTER_FLAGS } from "../tools/setup/cluster.ts";
import { FLAGS as INIT_FLAGS } from "../tools/setup/init.ts";
import { BOOLEAN_FLAGS, VALUE_FLAGS } from "../shell/flags.ts";

/** A command of the executable: its name and its one-line description. */
export type Described = readonly [name: string, brief: string];

interface Option {
  readonly name: string;
  readonly doc: string;
  readonly takesValue: boolean;
  /** Empty if any value is allowed; file names are offered then. */
  readonly choices: readonly string[];
}

interface Command {
  readonly name: string;
  readonly brief: string;
  readonly words: readonly string[];
  readonly options: readonly Option[];
}

const SHELLS: Readonly<Record<string, (commands: readonly Command[]) => string[]>> = {
  bash,
  zsh,
  fish,
};

const HELP = `Usage: pegasus completion bash|zsh|fish

Prints a completion script. To load it in every session:

  bash   echo 'source <(pegasus completion bash)' >> ~/.bashrc
  zsh    pegasus completion zsh > "\${fpath[1]}/_pegasus"
  fish   pegasus completion fish > ~/.config/fish/completions/pegasus.fish`;

/** Runs the command. @returns The exit code. */
export function runCompletion(described: readonly Described[], args: readonly string[]): number {
  const [shell = ""] = args;
  if (args.length === 1 && Object.hasOwn(SHELLS, shell)) {
    console.log(SHELLS[shell]!(commandsOf(described)).join("\n"));
    return 0;
  }
  const isHelp = shell === "--help" || shell === "-h";
  (isHelp ? console.log : console.error)(HELP);
  return isHelp ? 0 : 2;
}

function option(name: string, field: AnySetting): Option {
  const choices = field.kind === "choice" ? field.bounds.split(", ") : [];
  return {
    name,
    doc: field.doc.split(/[;:(]/)[0]!.trim(),
    takesValue: field.kind !== "bool",
    choices,
  };
}

function optionsOf(flags: Readonly<Record<string, AnySetting>>): Option[] {
  return Object.entries(flags).map(([name, field]) => option(keyOf(name, field), field));
}

function serverOptions(role: ServerRole): Option[] {
  const settings = declaredSettings(role).map(({ key, field }) => option(key, field));
  return [option("config", CONFIG_FLAG), ...settings];
}

function commandsOf(described: readonly Described[]): Command[] {
  const options: Readonly<Record<string, Option[]>> = {
    meta: serverOptions("meta"),
    replica: serverOptions("replica"),
    proxy: serverOptions("proxy"),
    redis: serverOptions("redis"),
    onebox: optionsOf(ONEBOX_FLAGS),
    init: optionsOf(INIT_FLAGS),
    cert: optionsOf(CERT_FLAGS),
    cluster: optionsOf(CLUSTER_FLAGS),
    backup: optionsOf(BACKUP_FLAGS),
    bench: optionsOf(BENCH_FLAGS),
    bulk: optionsOf(BULK_FLAGS),
    migrate: optionsOf(MIGRATE_FLAGS),
    health: optionsOf(HEALTH_FLAGS),
    shell: [...VALUE_FLAGS, ...BOOLEAN_FLAGS].map((flag) => (
      { name: flag.slice(2), doc: "", takesValue: VALUE_FLAGS.includes(flag), choices: [] }
    )),
  };
  const words: Readonly<Record<string, readonly string[]>> = {
    onebox: Object.keys(ONEBOX_COMMANDS),
    cert: Object.keys(CERT_COMMANDS),
    cluster: Object.keys(CLUSTER_COMMANDS),
    spark: ["adapter"],
    completion: Object.keys(SHELLS),
    help: described.map(([name]) => name),
  };
  return described.map(([name, brief]) => (
    { name, brief, words: words[name] ?? [], options: options[name] ?? [] }
  ));
}

/** Text in single quotes, without the characters that any of the three shells would interpret there. */
function quoted(text: string): string {
  return `'${text.replace(/['\\[\]]/g, "")}'`;
}

function bash(commands: readonly Command[]): string[] {
  const values = commands.flatMap(({ name, options }) =>
    options.filter(({ choices }) => choices.length > 0)
      .map((one) => `    "${name} --${one.name}") words=${quoted(one.choices.join(" "))} ;;`)
  );
  const rest = commands.map(({ name, words, options }) => {
    const flags = quoted(options.map((one) => `--${one.name}`).join(" "));
    return `    "${name} "*) words=${
      quoted(words.join(" "))
    }; [[ $current == -* ]] && words=${flags} ;;`;
  });
  return [
    "_pegasus() {",
    "  local current=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD-1]} words=",
    '  [[ $current == "=" ]] && current=',
    '  [[ $previous == "=" ]] && previous=${COMP_WORDS[COMP_CWORD-2]}',
    `  if ((COMP_CWORD == 1)); then words=${quoted(commands.map(({ name }) => name).join(" "))}`,
    '  else case "${COMP_WORDS[1]} $previous" in',
    ...values,
    ...rest,
    "  esac; fi",
    '  COMPREPLY=($(compgen -W "$words" -- "$current"))',
    "}",
    "complete -o default -F _pegasus pegasus",
  ];
}

function zsh(commands: readonly Command[]): string[] {
  const cases = commands.map(({ name, words, options }) => {
    const specs = options.map(({ name, doc, takesValue, choices }) => {
      const value = `:value:${choices.length > 0 ? `(${choices.join(" ")})` : "_files"}`;
      const described = `[${quoted(doc).slice(1, -1)}]`;
      return takesValue ? `'--${name}=${described}${value}'` : `'--${name}${described}'`;
    });
    const first = words.length > 0 ? [`'1:command:(${words.join(" ")})'`] : [];
    return `    ${name}) _arguments ${[...specs, ...first, "'*:file:_files'"].join(" ")} ;;`;
  });
  return [
    "#compdef pegasus",
    "_pegasus() {",
    `  local -a all=(${commands.map(({ name, brief }) => quoted(`${name}:${brief}`)).join(" ")})`,
    "  if ((CURRENT == 2)); then _describe command all; return; fi",
    "  shift words; ((CURRENT--))",
    "  case $words[1] in",
    ...cases,
    "  esac",
    "}",
    'if [[ $funcstack[1] == _pegasus ]]; then _pegasus "$@"; else compdef _pegasus pegasus; fi',
  ];
}

function fish(commands: readonly Command[]): string[] {
  return commands.flatMap(({ name, brief, words, options }) => {
    const within = `complete -c pegasus -n '__fish_seen_subcommand_from ${name}'`;
    return [
      `complete -c pegasus -f -n __fish_use_subcommand -a ${name} -d ${quoted(brief)}`,
      ...words.length > 0 ? [`${within} -f -a ${quoted(words.join(" "))}`] : [],
      ...options.map(({ name, doc, takesValue, choices }) => {
        const value = choices.length > 0 ? ` -x -a ${quoted(choices.join(" "))}` : " -r";
        return `${within} -l ${name}${takesValue ? value : ""} -d ${quoted(doc)}`;
      }),
    ];
  });
}
