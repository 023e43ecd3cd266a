// Translates the key names of a command that runs in a database without a table of its own (databases.ts).

import { type CommandContext, deriveContext } from "./context.ts";
import { databaseOfName, keyOfName, storedName } from "../values/databases.ts";
import { hashKeyFor, keyFrom } from "../formats/heads.ts";

/** The context in which commands see the keys of a database. */
export function contextIn(database: number, context: CommandContext): CommandContext {
  const { rules } = context;
  return deriveContext(context, {
    view: (hashKey) => context.view(hashKeyFor(storedName(database, keyFrom(hashKey)), rules)),
    writtenKeys: () =>
      context.writtenKeys().flatMap(({ hashKey, existed }) => {
        const name = keyFrom(hashKey);
        if (databaseOfName(name) !== database) return [];
        return [{ hashKey: hashKeyFor(keyOfName(name), rules), existed }];
      }),
  });
}
