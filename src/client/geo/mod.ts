// The public door of the index of places: apart from the client, because it brings a library of its own. Documentation:
// docs/develop/geospatial.md.

export {
  type FoundPlace,
  type GeoCallOptions,
  type GeoCheck,
  type GeoStorage,
  GeoTable,
  type GeoTableOptions,
  type SearchOptions,
} from "./geo_table.ts";
export { metersBetween, type Position } from "./cells.ts";
export type { PositionFields } from "./geo_rows.ts";
