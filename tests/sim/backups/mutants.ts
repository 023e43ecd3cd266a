// Deliberate bugs in how meta makes and keeps backups; see ../mutants.ts.

/** They are found by the weeks of backups (main.ts). */
export const BACKUP_MUTANTS = [
  {
    name: "M77 a manifest is written before the last part",
    file: "src/backup/runs/run.ts",
    backups: true,
    edits: [[
      'if (parts.every(({ state }) => state === "finished")) seal(s, run);',
      'if (parts.filter(({ state }) => state !== "finished").length < 2) seal(s, run);',
    ]],
    // It would say so.
    also: {
      file: "src/backup/runs/run.ts",
      edits: [[
        "  if (ref === undefined) throw",
        '  ref ??= { object: "parts/soon", sha256: "", bytes: 0 };\n  if (ref === undefined) throw',
      ]],
    },
  },
  {
    name: "M78 a cut is accepted without all confirmations",
    file: "src/backup/runs/cut.ts",
    backups: true,
    edits: [["held.has(id) && lasted.has(id)", "held.has(id)"]],
  },
  {
    name: "M79 the sweep trusts one listing",
    file: "src/backup/sweep.ts",
    backups: true,
    edits: [
      ["before.has(object.name) && isOld(object)", "before.size >= 0 && object.bytes > 0"],
      ["if (missing === undefined) return done();", "if (missing?.backup !== 0) return done();"],
    ],
  },
  {
    name: "M80 another cut keeps decrees of the last one",
    file: "src/backup/runs/run.ts",
    backups: true,
    edits: [[
      'if (part.state === "copied" && !part.mayBeOver) part.decree = NOT_CUT;\n    else',
      'if (part.state === "copied") continue;\n    else',
    ]],
  },
  {
    name: "M81 the sweep asks the newest backup only",
    file: "src/backup/sweep.ts",
    backups: true,
    edits: [["inTurn(unread, ", "inTurn(unread.slice(-1), "]],
  },
  {
    name: "M82 a source is asked before that is stored",
    file: "src/backup/runs/run.ts",
    backups: true,
    edits: [["if (chosen.length === 0) return false;", "if (chosen.length >= 0) return false;"]],
  },
  {
    name: "M147 a restore forgets the half that a partition gave away",
    file: "storage/objects/part_reader.ts",
    backups: true,
    edits: [["of halves.starts) {", "of halves.starts.slice(1)) {"]],
  },
  {
    name: "M148 mutations that were lost are taken for those that have their numbers now",
    file: "src/schema/backup_records.ts",
    backups: true,
    edits: [[
      'if (timestampUs === 0 || lastUs === 0) return "same";',
      'if (lastUs >= 0) return "same";',
    ]],
  },
  {
    name: "M149 the end of an archive is taken for the end of the writes",
    file: "storage/objects/archive_reader.ts",
    backups: true,
    edits: [["if (this.isWhole || this.#told.isOver)", "if (this.#next > 0)"]],
  },
  {
    name: "M484 a restore's pin expires by the system clock of the meta leader",
    file: "src/backup/removal.ts",
    backups: true,
    edits: [["until <= deletionTime(s.now)", "until <= (s.now.system ?? s.now.wall)"]],
  },
  {
    name: "M485 the archive window trusts the repository's clock alone",
    file: "src/backup/archive_window.ts",
    backups: true,
    edits: [[" && cutAt <= now - windowMs", " && cutAt >= 0"]],
  },
  {
    name: "M486 the sweep dates bundles by the repository's clock alone",
    file: "src/backup/archive_sweep.ts",
    backups: true,
    edits: [[" && name < end", ' && name !== ""']],
  },
  {
    name: "M487 restore points and scheduled backups are made while the time is in doubt",
    file: "src/base/clock.ts",
    test: "tests/unit/backup/requests_test.ts",
    edits: [["return deletionTime(now) < now.wall;", "return deletionTime(now) > now.wall;"]],
  },
] as const;
