// A headless browser that a test uses as a person does: it clicks, types and reads. Pictures go to the directory that
// PEGASUS_SCREENSHOTS names, or to a temporary one; they are for people and never compared. The only importer of the
// library that drives it.

import { rm } from "node:fs/promises";
import type { Page } from "playwright-core";
import { findProgram, PROGRAMS } from "./requirements.ts";

const WAIT_MS = 60_000;
/** Where pictures go. */
export const PICTURES = Deno.env.get("PEGASUS_SCREENSHOTS") ??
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
    await story(async ({ width = 1280, isDark = false } = {}) => {
      const context = await browser.newContext({
        viewport: { width, height: 900 },
        colorScheme: isDark ? "dark" : "light",
        acceptDownloads: true,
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
    });
  } finally {
    await browser.close();
    // Helpers of a browser that was killed may write a moment longer.
    await rm(folder, { recursive: true, maxRetries: 100, retryDelay: 10 });
  }
}
