import assert from "node:assert/strict";
import { Writable } from "node:stream";
import { test } from "node:test";
import { ProglogError } from "#base";
import { printError } from "../run.ts";
import { table } from "./table.ts";
import { Terminal } from "./terminal.ts";

const HOSTILE = "a\u001b]0;title\u0007\nproglog: 1 records appended\r\u009b2J\u202e\ufeff";
const HARMLESS =
  /^a\\u001b\]0;title\\u0007\\nproglog: 1 records appended\\u000d\\u009b2J\\u202e\\ufeff$/;

/** What is written to standard error, without colours. */
function written(write: (terminal: Terminal) => void, isTTY = false): string {
  let text = "";
  const stderr = new Writable({
    write: (chunk: Buffer, _encoding, done) => {
      text += chunk.toString();
      done();
    },
  });
  write(new Terminal({ stderr: Object.assign(stderr, { isTTY }), env: {} }));
  return text.replace(/\u001b\[\d+m/g, "");
}

test("control characters in quoted text are escaped in every kind of message", () => {
  const ways: readonly ((terminal: Terminal) => void)[] = [
    (terminal) => terminal.line(`proglog: ${HOSTILE}`),
    (terminal) => terminal.say(HOSTILE),
    (terminal) => terminal.warn(HOSTILE),
    (terminal) => terminal.complain(HOSTILE),
    (terminal) => printError(terminal, new ProglogError("INVALID_ARGUMENT", HOSTILE), false),
  ];
  for (const way of ways) {
    for (const isTTY of [false, true]) {
      const [line = "", ...rest] = written(way, isTTY).split("\n");
      assert.deepEqual(rest, [""]);
      assert.match(line.replace(/^proglog: /, ""), HARMLESS);
    }
  }
  const [, row] = table([["name"], [HOSTILE]]).split("\n");
  assert.match(row ?? "", HARMLESS);
});

test("escaping does not change the value of a JSON line", () => {
  const line = written((terminal) => terminal.json({ message: HOSTILE }));
  assert.match(line, /^[ -~]+\n$/);
  assert.deepEqual(JSON.parse(line), { message: HOSTILE });
});

test("an internal error is printed with its stack, one line for each frame", () => {
  const text = written((terminal) => printError(terminal, new TypeError(HOSTILE), false));
  const [first = "", second, ...rest] = text.trimEnd().split("\n");
  assert.match(first.replace("proglog: TypeError: ", ""), HARMLESS);
  for (const frame of [second, ...rest]) assert.match(frame ?? "", /^proglog: {5}at /);
});
