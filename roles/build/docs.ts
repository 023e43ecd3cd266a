// The generated pages of docs/, from the declarations they describe. `deno task docs` writes them;
// tests/lint/rules_test.ts compares, so a page never tells something else than the code does.

import { errorTable } from "../../src/base/errors.ts";
import { configPage, markdownItem } from "../../src/config/help.ts";
import { httpPage, metricsPage } from "../server/http/pages.ts";
import { shellMarkdown } from "../shell/main_shell.ts";
import { rightsTables } from "./rights.ts";
import { grafanaDashboard } from "./grafana.ts";

/** Content of every generated page by its path from the project's root. */
export function generatedPages(): ReadonlyMap<string, string> {
  return new Map([
    ["docs/reference/configuration.md", configPage()],
    ["docs/deploy/grafana.json", grafanaDashboard()],
    ["docs/reference/errors.md", errorsPage()],
    ["docs/reference/http.md", httpPage()],
    ["docs/reference/metrics.md", metricsPage()],
    ["docs/reference/shell.md", shellMarkdown()],
    ["docs/operate/security/authorization.md", withRights()],
  ]);
}

const RIGHTS_BEGIN = "<!-- Generated from src/schema/messages by `deno task docs`. -->\n\n";
const RIGHTS_END = "<!-- End of what is generated. -->";

/** The page on security, which people write, with its tables of rights. */
function withRights(): string {
  const page = Deno.readTextFileSync(
    new URL("../../docs/operate/security/authorization.md", import.meta.url),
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
  const items = errorTable().flatMap(({ code, name, advice, meaning }) =>
    markdownItem(`${code} \`${name}\``, [advice], meaning)
  );
  return [
    "# Errors",
    "",
    "Generated from `src/base/errors.ts` by `deno task docs`; do not edit.",
    "",
    "The advice says what a caller may conclude. `never`, `backoff` and `refreshRoute` prove that nothing",
    "happened: give up, try again after a pause, or ask meta for the route first. After `unknownOutcome`",
    "the request may have been carried out; only a read or an exactly-once retry is safe. Numbers are",
    "frozen.",
    "",
    ...items,
    "",
  ].join("\n");
}

if (import.meta.main) {
  for (const [path, text] of generatedPages()) {
    Deno.writeTextFileSync(new URL(`../../${path}`, import.meta.url), text);
  }
}
