// The generated pages of docs/, from the declarations they describe. `deno task docs` writes them;
// tests/lint/rules_test.ts compares, so a page never tells something else than the code does.

import { errorTable } from "../../support/error_table.ts";
import { clientApiPage } from "./client_api_page.ts";
import { configPage } from "./config_page.ts";
import { anchored, code, escaped, pageHeader, table } from "./markdown.ts";
import { httpPage, metricsPage } from "./server_pages.ts";
import { shellPage } from "./shell_page.ts";
import { tableSettingsPage } from "./table_settings_page.ts";
import { rightsTables } from "./rights.ts";
import { grafanaDashboard } from "./grafana.ts";

/** Content of every generated page by its path from the project's root. */
export function generatedPages(): ReadonlyMap<string, string> {
  return new Map([
    ["docs/reference/client-api.md", clientApiPage()],
    ["docs/reference/configuration.md", configPage()],
    ["docs/deploy/grafana.json", grafanaDashboard()],
    ["docs/reference/errors.md", errorsPage()],
    ["docs/reference/http.md", httpPage()],
    ["docs/reference/metrics.md", metricsPage()],
    ["docs/reference/shell.md", shellPage()],
    ["docs/reference/table-settings.md", tableSettingsPage()],
    ["docs/operate/security/authorization.md", withRights()],
  ]);
}

const RIGHTS_BEGIN = "<!-- Generated from src/schema/messages by `deno task docs`. -->\n\n";
const RIGHTS_END = "<!-- End of what is generated. -->";

/** The page on security, which people write, with its tables of rights. */
function withRights(): string {
  const page = Deno.readTextFileSync(
    new URL("../../../docs/operate/security/authorization.md", import.meta.url),
  );
  const [begin, end] = [page.indexOf(RIGHTS_BEGIN) + RIGHTS_BEGIN.length, page.indexOf(RIGHTS_END)];
  if (end < begin) {
    throw new Error(
      "docs/operate/security/authorization.md lacks the marks around its tables of rights",
    );
  }
  return `${page.slice(0, begin)}${rightsTables().join("\n")}\n\n${page.slice(end)}`;
}

function errorsPage(): string {
  const rows = errorTable().map((error) => {
    return [`${error.code}`, anchored(error.name), code(error.advice), escaped(error.meaning)];
  });
  return [
    ...pageHeader("Error codes", "src/base/errors.ts"),
    "Every error has a code, whose number never changes, and an advice, which states whether the request",
    "may have been applied and whether to retry it. The client library follows the advice automatically.",
    "",
    ...table(["Advice", "Applied?", "What the caller should do"], [
      ["`never`", "No", "Do not retry the same request."],
      ["`backoff`", "No", "Retry after a pause."],
      ["`refreshRoute`", "No", "Fetch the route from the meta server, then retry."],
      ["`unknownOutcome`", "Possibly", "Retry only a read, or a write in an exactly-once session."],
    ]),
    "",
    "## Codes",
    "",
    ...table(["Code", "Name", "Advice", "Meaning"], rows),
    "",
  ].join("\n");
}

if (import.meta.main) {
  for (const [path, text] of generatedPages()) {
    Deno.writeTextFileSync(new URL(`../../../${path}`, import.meta.url), text);
  }
}
