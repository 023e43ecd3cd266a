// Translates the key names of a command that runs in a database without a table of its own (databases.ts).

import { type Scene, sceneOver } from "./command.ts";
import { databaseOfName, keyOfName, storedName } from "./databases.ts";
import { hashKeyFor, keyFrom } from "./heads.ts";

/** The scene in which commands see the keys of a database. */
export function sceneIn(database: number, scene: Scene): Scene {
  const { rules } = scene;
  return sceneOver(scene, {
    mayPublish: scene.mayPublish === true,
    view: (hashKey) => scene.view(hashKeyFor(storedName(database, keyFrom(hashKey)), rules)),
    writtenKeys: () =>
      (scene.writtenKeys?.() ?? []).flatMap(({ hashKey, existed }) => {
        const name = keyFrom(hashKey);
        if (databaseOfName(name) !== database) return [];
        return [{ hashKey: hashKeyFor(keyOfName(name), rules), existed }];
      }),
  });
}
