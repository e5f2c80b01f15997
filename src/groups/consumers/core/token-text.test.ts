import assert from "node:assert/strict";
import { test } from "node:test";
import { readNumbers, writeNumbers } from "./token-text.ts";

test("the numbers of a token are written in base 32, and read back", () => {
  for (let bits = 0; bits <= 53; bits++) {
    const most = 2 ** bits - 1;
    const numbers = [most, Math.ceil(most / 2), -Math.max(1, most), Math.floor(most / 7)];
    const text = writeNumbers(numbers);
    assert.equal(text, numbers.map((number) => number.toString(32)).join("."));
    assert.deepEqual(readNumbers(text), numbers);
  }
});

test("other text has no numbers", () => {
  const texts = [
    "",
    ".",
    "1.",
    ".1",
    "1..2",
    "-",
    "--1",
    "1-2",
    "w",
    "A",
    "1 ",
    "é",
    "80000000000",
  ];
  for (const text of texts) assert.equal(readNumbers(text), undefined, text);
});
