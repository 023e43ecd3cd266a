// Which files an input means. Invariant: of a job that writes many files and died, none is taken without a word.

import { existsSync } from "node:fs";
import { basename, dirname } from "node:path";
import type { PlacedFile } from "./fields.ts";
import { fileProblem } from "../process/file_problem.ts";
import { commonFolder, type FolderColumn, folderColumns } from "./folder_columns.ts";
import { LAKE_DIRECTORIES, refuseLakeTable } from "./lake_tables.ts";

/** A file to be read. */
export interface FoundFile {
  readonly path: string;
  readonly size: number;
  /** Those of the folders around it. */
  readonly columns: readonly FolderColumn[];
}

/** Spark and other programs of Hadoop call their files so. */
const JOB_FILE = /^part-\d+/;
/** What they write when all files are there. */
export const DONE = "_SUCCESS";

/**
 * The files of folders and single ones, each once.
 *
 * @param takesUnfinished Files count also where a job has not said that they are all.
 * @throws {Error} That names the input which cannot be used
 */
export function inputFiles(inputs: readonly string[], takesUnfinished: boolean): FoundFile[] {
  const found = new Map<string, FoundFile>();
  const roots = inputs.map((input) => {
    try {
      return Deno.realPathSync(input);
    } catch (error) {
      throw fileProblem("read", `"${input}"`, error);
    }
  });
  const folder = commonFolder(roots);
  for (const [i, input] of inputs.entries()) {
    const files: FoundFile[] = [];
    const directories: string[] = [];
    try {
      collect(roots[i]!, folder, files, directories);
    } catch (error) {
      throw fileProblem("read", `"${input}"`, error);
    }
    // The input may be one partition of a table. A file that is named explicitly is always read.
    for (let dir = directories[0] ?? "/"; dir !== "/";) directories.push(dir = dirname(dir));
    directories.flatMap(lakeMetadataIn).forEach(refuseLakeTable);
    if (files.length === 0) throw new Error(`There is no file in "${input}"`);
    for (const file of files) found.set(file.path, file);
    const lost = takesUnfinished ? undefined : files.find(({ path }) => isUnfinished(path));
    if (lost === undefined) continue;
    throw unfinishedProblem(input, lost.path);
  }
  return [...found.values()];
}

/** Whether a job that writes many files wrote this one. */
export function isJobFile(path: string): boolean {
  return JOB_FILE.test(basename(path));
}

/** It cannot be known whether these are all files. */
export function unfinishedProblem(input: string, path: string): Error {
  return new Error(
    `"${input}" contains job output, such as "${basename(path)}", but no "${DONE}": the job is ` +
      "still running or has failed; --unfinished reads it anyway",
  );
}

function collect(path: string, folder: string, files: FoundFile[], directories: string[]): void {
  const { isDirectory, size } = Deno.statSync(path);
  if (!isDirectory) return void files.push({ path, size, columns: folderColumns(folder, path) });
  directories.push(path);
  const names = [...Deno.readDirSync(path)].map(({ name }) => name);
  // What begins so belongs to the programs that write the files.
  for (const name of names.filter((name) => !/^[._]/.test(name)).sort()) {
    collect(`${path === "/" ? "" : path}/${name}`, folder, files, directories);
  }
}

function lakeMetadataIn(directory: string): string[] {
  return LAKE_DIRECTORIES.map((name) => `${directory}/${name}`).flatMap((path) => {
    try {
      return [...Deno.readDirSync(path)].map(({ name }) => `${path}/${name}`);
    } catch (error) {
      // A table's metadata counts even if it cannot be listed.
      const isHidden = error instanceof Deno.errors.PermissionDenied && existsSync(path);
      return isHidden ? [`${path}/*`] : [];
    }
  });
}

/** Whether a job wrote the file, and no folder around it says that the job has ended. */
function isUnfinished(path: string): boolean {
  if (!isJobFile(path)) return false;
  for (let dir = dirname(path); !existsSync(`${dir}/${DONE}`); dir = dirname(dir)) {
    if (dir === "/") return true;
  }
  return false;
}

/** A local file that is read at any offset, without being held open. @param size As it is now. */
export function placedFile(path: string, size: number): PlacedFile {
  return {
    size,
    async read(offset, length) {
      try {
        using file = await Deno.open(path);
        await file.seek(offset, Deno.SeekMode.Start);
        const bytes = new Uint8Array(Math.max(0, Math.min(length, size - offset)));
        let done = 0;
        while (done < bytes.length) {
          const count = await file.read(bytes.subarray(done));
          if (count === null) break;
          done += count;
        }
        return bytes.subarray(0, done);
      } catch (error) {
        throw fileProblem("read", `"${path}"`, error);
      }
    },
  };
}
