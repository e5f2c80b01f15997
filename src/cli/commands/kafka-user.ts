import { on } from "node:events";
import { createInterface } from "node:readline";
import { Writable } from "node:stream";
import type { Readable } from "node:stream";
import type { Command } from "commander";
import { userLine } from "#server/auth";
import { invalid, ProglogError } from "#base";
import * as authLimits from "../../server/auth/limits.ts";
import { readLines } from "../lines.ts";
import type { CommonOptions, Context, Run } from "../run.ts";

export function define(command: Command, run: Run): void {
  command
    .argument("<name>", "username in the ACL")
    .option("--json", "print the credentials line as a JSON object")
    .addHelpText(
      "after",
      "\nEnter the password at the prompt, or pipe it to standard input. Add the output to --kafka-users-file:\n" +
        "  proglog kafka-user reports >> kafka-users",
    )
    .action((name: string, options: CommonOptions) =>
      run(options, async (context) => {
        const line = await userLine(name, await readPassword(context));
        context.print({ name, line }, line);
      }),
    );
}

async function readPassword(context: Context): Promise<string> {
  const stdin = context.stdin();
  const isTerminal = (stdin as Readable & { readonly isTTY?: boolean }).isTTY === true;
  const password = isTerminal ? await askTwice(stdin, context) : await readOnlyLine(stdin);
  // Terminals send control characters for keys such as the arrows.
  if (/\p{Cc}/u.test(password)) throw invalid("the password contains a control character");
  if (password === "") throw invalid("the password is empty");
  if (Buffer.byteLength(password) > authLimits.passwordBytesMax) {
    throw invalid(`the password is longer than ${authLimits.passwordBytesMax} bytes`);
  }
  return password;
}

async function readOnlyLine(stdin: Readable): Promise<string> {
  const lines: string[] = [];
  for await (const line of readLines(stdin, "standard input", authLimits.passwordBytesMax)) {
    lines.push(Buffer.from(line).toString());
    if (lines.length > 1) throw invalid("standard input has more than one line");
  }
  return lines[0] ?? "";
}

async function askTwice(stdin: Readable, context: Context): Promise<string> {
  const silent = new Writable({ write: (_chunk, _encoding, done) => done() });
  // Hide the password: `terminal: true` turns off the terminal's echo, and `silent` discards the echo from `readline`.
  const input = createInterface({ input: stdin, output: silent, terminal: true, historySize: 0 });
  const interrupted = new AbortController();
  input.on("close", () => interrupted.abort());
  const signal = AbortSignal.any([context.signal, interrupted.signal]);
  const lines = on(input, "line", { signal });
  const ask = async (question: string): Promise<string> => {
    context.stderr.write(question);
    try {
      const { value } = (await lines.next()) as { readonly value: readonly string[] };
      return value[0] ?? "";
    } catch {
      throw new ProglogError("CANCELLED", "no password was entered");
    } finally {
      context.stderr.write("\n");
    }
  };
  try {
    const password = await ask("Password: ");
    if ((await ask("Repeat the password: ")) === password) return password;
    throw invalid("the passwords differ");
  } finally {
    input.close();
  }
}
