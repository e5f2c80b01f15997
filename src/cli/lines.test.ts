import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { readLines } from "./lines.ts";

async function linesOf(
  chunks: readonly (string | Buffer)[],
  lineBytesMax = 100,
): Promise<string[]> {
  const lines: string[] = [];
  const stream = Readable.from(chunks.map((chunk) => Buffer.from(chunk)));
  for await (const line of readLines(stream, "a.txt", lineBytesMax)) {
    lines.push(Buffer.from(line).toString());
  }
  return lines;
}

test("lines have no byte-order mark or line ending, whatever the sizes of the chunks", async () => {
  const bytes = Buffer.from("\ufeffone\n\nZoë 漢\r\n\r\na\rb\r\r\n\ufefflast");
  const wanted = ["one", "", "Zoë 漢", "", "a\rb\r", "\ufefflast"];
  for (let size = 1; size <= bytes.length; size++) {
    const chunks: Buffer[] = [];
    for (let at = 0; at < bytes.length; at += size) chunks.push(bytes.subarray(at, at + size));
    assert.deepEqual(await linesOf(chunks), wanted, `chunks of ${size}`);
  }
});

test("a line that is not UTF-8 text is an error that names the input and the line", async () => {
  for (const [bytes, line] of [
    [Buffer.from("a\nZoë\n", "latin1"), 2],
    [Buffer.from("a\n漢").subarray(0, -1), 2],
    [Buffer.from("\ufeffa\r\nb\r\n", "utf16le"), 1],
    [Buffer.from("a\r\nb\r\n", "utf16le"), 1],
  ] as const) {
    await assert.rejects(linesOf([bytes]), {
      code: "INVALID_ARGUMENT",
      message: `line ${line} of a.txt is not UTF-8 text: convert the input to UTF-8`,
    });
  }
});

test("a newline at the end does not begin another line", async () => {
  assert.deepEqual(await linesOf(["a\n"]), ["a"]);
  assert.deepEqual(await linesOf(["\n"]), [""]);
  assert.deepEqual(await linesOf([]), []);
  assert.deepEqual(await linesOf(["\ufeff"]), []);
});

test("a line beyond the limit is an error before its end has arrived", async () => {
  assert.deepEqual(await linesOf(["12", "345\n1"], 5), ["12345", "1"]);
  await assert.rejects(linesOf(["a\n", "123", "456"], 5), {
    code: "RECORD_TOO_LARGE",
    message: "line 2 is longer than 5 bytes",
  });
});

test("chunks are copied, so their buffers can be reused", async () => {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    const only = Buffer.alloc(1);
    for (const letter of "abc\n") {
      only.write(letter);
      yield await Promise.resolve(only);
    }
  }
  for await (const line of readLines(chunks(), "a.txt", 100)) assert.equal(String(line), "abc");
});
