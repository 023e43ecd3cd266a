// The settings of a server that was given no flags.

import { declaredSettings, type Settings } from "../../src/config/settings.ts";

export function defaultSettings(): Settings {
  const values = {};
  for (const { group, name, field } of declaredSettings()) {
    (values[group] ??= {})[name] = field.default;
  }
  return values as Settings;
}
