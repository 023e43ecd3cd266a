// source: reads a script, which the runner then executes in the current session.

import { concatBytes } from "../../../src/base/bytes.ts";
import { messageOf } from "../../../src/base/errors.ts";
import { fileProblem } from "../../process/file_problem.ts";
import { textOf } from "../../process/saved_text.ts";
import { argument, type Command } from "../declare.ts";
import { parseLine, UsageProblem } from "../words.ts";

export const SOURCE_COMMAND: Command = {
  name: "source",
  group: "session",
  brief: "Run the commands of a file in this session",
  details: [
    "The file is parsed first, so a syntax error prevents all of its commands. It stops at the",
    "first failed command, as a script does.",
  ],
  examples: ["source ~/setup.txt"],
  positionals: [argument("<file>", "file", "Script file")],
  async run(context, args) {
    if (args.has("json") || args.has("output")) {
      throw new UsageProblem("--json and --output belong on the commands in the file");
    }
    const path = args.needText("file");
    const { chunks } = await context.io.openFile(path);
    const pieces = await Array.fromAsync(chunks).catch((error: unknown) => {
      throw fileProblem("read", `"${path}"`, error);
    });
    try {
      context.script = parseLine(textOf(concatBytes(pieces)));
    } catch (error) {
      throw new UsageProblem(`Cannot run "${path}": ${messageOf(error)}`);
    }
    context.hasAnswered = true;
  },
};
