// Operations over HTTP: every one that is served, with arguments made from its declaration.

import { OPERATIONS, type Parameter } from "../../../../roles/api/operations.ts";
import type { Table } from "./rule.ts";

/** An operation with its arguments. */
export interface Asked {
  readonly path: string;
  readonly body: Readonly<Record<string, unknown>>;
}

function valueOf({ name, declared: { type, choices } }: Parameter, table: Table): unknown {
  if (choices !== undefined) return choices[0];
  if (type === "int") return 1;
  if (type === "bool") return true;
  if (type === "table") return name.startsWith("new") ? "newName" : table;
  return name.replaceAll("-", "_");
}

/** Every operation on a table; one that is several, by a choice, as each of them. */
export function* operationsOn(table: Table): Iterable<Asked> {
  for (const { command, parameters } of OPERATIONS.values()) {
    const given = parameters.filter(({ isRequired, name }) => isRequired || name === "yes");
    const body = Object.fromEntries(given.map((one) => [one.name, valueOf(one, table)]));
    const several = given.find(({ declared }) => declared.choices !== undefined);
    const path = `/${command.name}`;
    for (const choice of several?.declared.choices ?? [undefined]) {
      yield { path, body: several === undefined ? body : { ...body, [several.name]: choice } };
    }
  }
}
