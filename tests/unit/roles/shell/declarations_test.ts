// The declarations of the commands: what help promises is what the parser takes.

import assert from "node:assert/strict";
import { COMMANDS, needCommand } from "../../../../roles/shell/commands/all.ts";
import { flagsOf, parseArgs } from "../../../../roles/shell/declare.ts";
import { byTask, commandHelp, overview } from "../../../../roles/shell/help.ts";
import { parseLine } from "../../../../roles/shell/words.ts";

Deno.test("every command has names of its own, and options that cannot be mistaken", () => {
  const names = COMMANDS.flatMap(({ name, aliases = [] }) => [name, ...aliases]);
  assert.equal(new Set(names).size, names.length, "two commands have one name");
  for (const command of COMMANDS) {
    const flags = flagsOf(command);
    const long = flags.map(({ name }) => name);
    const short = flags.map((flag) => flag.short).filter((letter) => letter !== undefined);
    assert.equal(new Set(long).size, long.length, `${command.name}: two options have one name`);
    assert.equal(new Set(short).size, short.length, `${command.name}: two options have one letter`);
    const { positionals = [] } = command;
    const places = [...positionals.map(({ name }) => name), ...long];
    assert.equal(new Set(places).size, places.length, `${command.name}: an argument is an option`);
    const optional = positionals.map((positional) => positional.optional === true);
    assert.deepEqual(
      optional,
      optional.toSorted(),
      `${command.name}: what may be absent comes last`,
    );
  }
});

Deno.test("every command that needs arguments shows an example, and every example is right", () => {
  for (const command of COMMANDS) {
    const { name, positionals = [], examples = [] } = command;
    const needs = positionals.some(({ optional }) => optional !== true);
    assert.ok(!needs || examples.length > 0, `${name} shows no example`);
    for (const example of examples) {
      const [words, ...others] = parseLine(example);
      assert.equal(others.length, 0, example);
      assert.equal(needCommand(words![0]!.text), command, example);
      parseArgs(command, words!.slice(1));
      assert.ok(commandHelp(command).includes(example), example);
    }
  }
});

Deno.test("Help lists every command under one task, and wraps at words on a narrow terminal", () => {
  const sections = byTask(COMMANDS);
  assert.equal(new Set(sections.flatMap(([, commands]) => commands)).size, COMMANDS.length);
  assert.ok(sections.every(([, commands]) => commands.length > 0));
  const titleOf = (name) => sections.find(([, all]) => all.some((one) => one.name === name))[0];
  assert.equal(titleOf("add_backup_policy"), titleOf("restore_app"));
  assert.notEqual(titleOf("backup_app"), titleOf("create"));
  const helps = COMMANDS.map((command) => (width) => commandHelp(command, width));
  for (const help of [(width) => overview(sections, width), ...helps]) {
    assert.deepEqual(help(80).split(/\s+/), help(Infinity).split(/\s+/));
    for (const line of help(80).split("\n")) {
      assert.ok(line.length <= 80 || !/\S \S/.test(line), line);
    }
  }
});
