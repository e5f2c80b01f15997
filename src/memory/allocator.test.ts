import assert from "node:assert/strict";
import { test } from "node:test";
import { keepsFreedMemory } from "./allocator.ts";

const mapsOf = (...files: string[]) =>
  files.map((file) => `7f00-7f10 r-xp 00000000 fe:00 7 /usr/lib/${file}\n`).join("");

test("glibc's allocator keeps freed memory by default", () => {
  assert.ok(keepsFreedMemory("", mapsOf("libc.so.6")));
  assert.ok(keepsFreedMemory("", mapsOf("libc-2.28.so")));
  assert.ok(keepsFreedMemory("MALLOC_MMAP_THRESHOLD_=\0", mapsOf("libc.so.6")));
});

test("a fixed mmap threshold makes it return that memory", () => {
  const tunables = "glibc.malloc.arena_max=2:glibc.malloc.mmap_threshold=131072";
  assert.ok(!keepsFreedMemory("A=1\0MALLOC_MMAP_THRESHOLD_=131072\0", mapsOf("libc.so.6")));
  assert.ok(!keepsFreedMemory(`GLIBC_TUNABLES=${tunables}\0`, mapsOf("libc.so.6")));
});

test("other allocators and systems are not reported", () => {
  assert.ok(!keepsFreedMemory("", mapsOf("libjemalloc.so.2", "libc.so.6")));
  assert.ok(!keepsFreedMemory("", mapsOf("ld-musl-x86_64.so.1")));
  assert.ok(!keepsFreedMemory("", ""));
});
