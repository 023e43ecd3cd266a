// A headless browser that a test uses as a person does: it clicks, types and reads. Pictures go to the directory that
// TEST_SCREENSHOTS names, or to a temporary one; they are for people and never compared. The only importer of the
// library that drives it.

import { rm } from "node:fs/promises";
import type { Locator, Page } from "playwright-core";
import { findProgram, PROGRAMS } from "./requirements.ts";

const WAIT_MS = 60_000;
/** Where pictures go. */
export const PICTURES = Deno.env.get("TEST_SCREENSHOTS") ??
  `${Deno.env.get("TMPDIR") ?? "/tmp"}/pegasus-screenshots`;

/** For the page: elements whose content is wider than they are, and that hide or scroll the rest. */
const TOO_WIDE = `(() => {
  const page = document.documentElement;
  const found = page.scrollWidth > innerWidth ? ["the page: " + page.scrollWidth] : [];
  for (const one of document.querySelectorAll("body *")) {
    if (one.clientWidth === 0 || one.scrollWidth <= one.clientWidth + 1) continue;
    if (getComputedStyle(one).overflowX === "visible") continue;
    found.push(one.tagName + " of " + one.closest("section")?.id + ": " + one.scrollWidth);
  }
  return found;
})()`;

/** What of a page does not fit. */
export function tooWide(page: Page): Promise<unknown> {
  return page.evaluate(TOO_WIDE);
}

/** The newest dialog. */
export function dialog(page: Page): Locator {
  return page.getByRole("dialog").last();
}

/** Presses a button of the newest dialog. */
export async function press(page: Page, name: string): Promise<void> {
  await dialog(page).getByRole("button", { name, exact: true }).filter({ hasText: name }).click();
}

/** Loads an address, also if only its fragment differs from the current one. */
export async function visit(page: Page, address: string): Promise<void> {
  await page.goto("about:blank");
  await page.goto(address);
}

/** Opens a form of the dashboard with its button, fills the fields whose labels start as given, and submits it. */
export async function submit(
  page: Page,
  name: string,
  fields: Readonly<Record<string, string>>,
): Promise<void> {
  await page.getByRole("button", { name, exact: true }).first().click();
  for (const [label, value] of Object.entries(fields)) {
    await dialog(page).getByLabel(new RegExp(`^${label}`)).first().fill(value);
  }
  await press(page, name.replace("…", ""));
}

/** Fills and submits the dashboard's login form. */
export async function logIn(page: Page, user: string, password: string): Promise<void> {
  const form = page.getByRole("dialog", { name: "Log in" });
  await form.getByLabel("User").fill(user);
  await form.getByLabel("Password").fill(password);
  await press(page, "Log in");
}

/** A page of a browser. */
export interface Driven {
  readonly page: Page;
  /** What went wrong in the page itself. */
  readonly problems: string[];
  /** Takes a picture for people. */
  picture(name: string): Promise<void>;
}

/** How the browser looks at pages. */
export interface Look {
  readonly width?: number;
  readonly isDark?: boolean;
  readonly timeZone?: string;
  /** For servers whose CA the test has made. */
  readonly acceptsAnyCertificate?: boolean;
}

/** Runs a story in a browser of its own. */
export async function withBrowser(
  story: (open: (look?: Look) => Promise<Driven>) => Promise<void>,
): Promise<void> {
  Deno.mkdirSync(PICTURES, { recursive: true });
  // Else the library asks while it is loaded whether this is Windows, in a file that tests may not read.
  Deno.env.set("__IS_WSL_TEST__", "1");
  const { chromium } = await import("playwright-core");
  // Started by the library and without a window: connecting to a browser waits for the page that it began with, which
  // may come from far away, or never.
  // A browser that is killed leaves its files behind. A short name, because there is a socket among them.
  const folder = Deno.makeTempDirSync({ prefix: "web" });
  const browser = await chromium.launch({
    executablePath: findProgram(PROGRAMS.chromium.files[0])!,
    chromiumSandbox: false,
    // Without a graphics card, emulating one takes more CPU time than drawing the pages directly.
    args: ["--disable-gpu", "--disable-software-rasterizer"],
    timeout: 2 * WAIT_MS,
    env: { ...Deno.env.toObject(), TMPDIR: folder },
  });
  try {
    await story(
      async ({ width = 1280, isDark = false, timeZone, acceptsAnyCertificate = false } = {}) => {
        const context = await browser.newContext({
          viewport: { width, height: 900 },
          colorScheme: isDark ? "dark" : "light",
          acceptDownloads: true,
          ignoreHTTPSErrors: acceptsAnyCertificate,
          ...timeZone && { timezoneId: timeZone },
        });
        context.setDefaultTimeout(WAIT_MS);
        const page = await context.newPage();
        const problems: string[] = [];
        page.on("pageerror", (error) => problems.push(error.message));
        page.on("dialog", (dialog) => problems.push(`A script speaks: ${dialog.message()}`));
        const picture = async (name: string) => {
          await page.screenshot({ path: `${PICTURES}/${name}` });
        };
        return { page, problems, picture };
      },
    );
  } finally {
    await browser.close();
    // Helpers of a browser that was killed may write a moment longer.
    await rm(folder, { recursive: true, maxRetries: 100, retryDelay: 10 });
  }
}
