import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { decodeText, textBytes, textChunks } from "./text.ts";

const TEXT = "Zoë, 漢字, 😀\r\n\r\nlast\rline";

function utf16(text: string, order: "little" | "big" = "little"): Buffer {
  const bytes = Buffer.from(text, "utf16le");
  return order === "little" ? bytes : bytes.swap16();
}

const SAVED: Readonly<Record<string, Buffer>> = {
  "UTF-8": Buffer.from(TEXT),
  "UTF-8 with a byte-order mark": Buffer.from(`\ufeff${TEXT}`),
  "UTF-16, little end first": utf16(`\ufeff${TEXT}`),
  "UTF-16, big end first": utf16(`\ufeff${TEXT}`, "big"),
};

async function* inPieces(bytes: Buffer, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) {
    yield await Promise.resolve(bytes.subarray(at, at + size));
  }
}

async function read(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const parts: Uint8Array[] = [];
  for await (const part of textChunks(chunks, "the input")) parts.push(part);
  return Buffer.concat(parts).toString();
}

describe("the decoded text is equal", () => {
  for (const [name, bytes] of Object.entries(SAVED)) {
    test(`if it is saved as ${name}`, async () => {
      assert.equal(decodeText(bytes, "f"), "Zoë, 漢字, 😀\n\nlast\nline");
      for (let size = 1; size <= 9; size++) {
        assert.equal(await read(inPieces(bytes, size)), TEXT, `in pieces of ${size}`);
      }
    });
  }

  test("if it is short", async () => {
    for (const text of ["", "a", "\n", "ab", "ä", "1\n"]) {
      assert.equal(await read(inPieces(Buffer.from(text), 1)), text);
      assert.equal(await read(inPieces(Buffer.from(`\ufeff${text}`), 1)), text);
      assert.equal(await read(inPieces(utf16(`\ufeff${text}`), 1)), text);
    }
  });

  test("if it has a second mark, which is a character of the text", () => {
    assert.equal(decodeText(Buffer.from("\ufeff\ufeffa"), "f"), "\ufeffa");
  });
});

test("a line is returned as soon as it is complete", async () => {
  const line = Buffer.from("y\n");
  async function* typed(): AsyncGenerator<Uint8Array> {
    yield await Promise.resolve(line);
    throw new Error("more input was requested before the line was returned");
  }
  const { value } = await textChunks(typed(), "the input").next();
  assert.deepEqual(value, line);
});

test("input that is not text is refused with its name, line and reason", () => {
  const refused: readonly (readonly [bytes: Buffer, message: string])[] = [
    [Buffer.from("a\nb: \xe9\nc", "latin1"), "f is not UTF-8 (line 2): save it as UTF-8"],
    [
      Buffer.from([0xe6, 0xbc, 0xa2, 0x0a, 0xe6, 0xbc, 0x0a]),
      "f is not UTF-8 (line 2): save it as UTF-8",
    ],
    [Buffer.from("a\nb\n\0"), "f is not a text file: line 3 contains a NUL byte"],
    [utf16("Zoë"), "f is UTF-16 without a byte-order mark: save it as UTF-8"],
    [utf16("Zoë", "big"), "f is UTF-16 without a byte-order mark: save it as UTF-8"],
    [Buffer.from([0xff, 0xfe, 0, 0, 0x41, 0, 0, 0]), "f is UTF-32: save it as UTF-8"],
    [Buffer.from([0, 0, 0xfe, 0xff, 0, 0, 0, 0x41]), "f is UTF-32: save it as UTF-8"],
  ];
  for (const [bytes, message] of refused) {
    const code = "CONFIGURATION";
    assert.throws(() => decodeText(bytes, "f", code), { code, message });
  }
  for (const bytes of [utf16("\ufeffab\ud83d"), utf16("\ufeffabc").subarray(0, -1)]) {
    assert.throws(() => decodeText(bytes, "f"), /^ProglogError: f .* is not valid UTF-16/);
  }
});

test("the reported line contains the first invalid byte, at any position", () => {
  const lines = Array.from({ length: 50 }, (_, at) => "ä漢😀".repeat(at % 7));
  for (const [index, line] of lines.entries()) {
    const cut = lines.with(index, `${line}\ufffe`).join("\n");
    // U+FFFE is EF BF BE. Without its last byte it is invalid.
    const bytes = Buffer.from(cut);
    const at = bytes.indexOf(Buffer.from("\ufffe")) + 2;
    const broken = Buffer.concat([bytes.subarray(0, at), bytes.subarray(at + 1)]);
    assert.throws(() => decodeText(broken, "f"), { message: new RegExp(`line ${index + 1}\\)`) });
  }
});

test("binary data passes where it is allowed", () => {
  for (const bytes of [
    [0xff, 0x00, 0x41],
    [0, 1, 0, 2],
    [1, 0, 0, 0, 2, 0, 0, 0],
    [0xe9, 0x0a],
  ]) {
    assert.deepEqual([...textBytes(Uint8Array.from(bytes), "f")], bytes);
  }
});
