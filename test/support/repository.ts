import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";

import { makeFolder, runProgram } from "./program.ts";
import { commandExists, skipUnless } from "./require.ts";

export const needsGit: { skip?: string } = skipUnless(commandExists("git"), "the program git");

type Files = Readonly<Record<string, string>>;

export interface Repository {
  readonly folder: string;
  /** Runs git, and returns its output. */
  readonly git: (...args: string[]) => string;
  readonly write: (files: Files) => void;
  /** Writes the files, and commits all changes. */
  readonly commit: (files: Files) => void;
}

/** An empty git repository that ignores the developer's own settings, such as hooks and signing. */
export function makeRepository(t: TestContext): Repository {
  const parent = makeFolder(t);
  const folder = join(parent, "repository");
  const env = { GIT_CONFIG_GLOBAL: join(parent, "gitconfig"), GIT_CONFIG_NOSYSTEM: "1" };
  writeFileSync(env.GIT_CONFIG_GLOBAL, "[user]\n\tname = Test\n\temail = test@example.com\n");
  mkdirSync(folder);
  const git = (...args: string[]): string => runProgram("git", args, { cwd: folder, env }).trim();
  const write = (files: Files): void => {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(folder, name)), { recursive: true });
      writeFileSync(join(folder, name), text);
    }
  };
  const commit = (files: Files): void => {
    write(files);
    git("add", "--all");
    git("commit", "--quiet", "--allow-empty", "--message", "Change");
  };
  git("init", "--quiet");
  return { folder, git, write, commit };
}
