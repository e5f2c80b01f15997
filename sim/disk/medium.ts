import { assert } from "../../src/base/index.ts";
import { bytesOf, ownPage, PAGE_BYTES, readView, resizeView, viewOf, writeView } from "./pages.ts";
import { StoredFile } from "./stored-file.ts";
import { filesOf } from "./crash.ts";
import type { DirectoryOperation, Node, Tree } from "./tree.ts";

/** The content that processes read, or the content that certainly survives a power failure. */
export type Side = "volatile" | "durable";

/**
 * Reads and damages the stored bytes without a disk call. Damage is at rest: the page cache has it
 * too, as if the file had been read again since.
 */
export class Medium {
  readonly #tree: () => Tree;

  constructor(tree: () => Tree) {
    this.#tree = tree;
  }

  /** A copy of a file's bytes. */
  bytes(path: string, side: Side = "volatile"): Uint8Array {
    return bytesOf(this.#file(path, side)[side]);
  }

  /** A copy of the bytes from a position on; empty past the end. */
  bytesFrom(path: string, position: number, side: Side = "volatile"): Uint8Array {
    const view = this.#file(path, side)[side];
    const bytes = new Uint8Array(Math.max(0, view.length - position));
    readView(view, bytes, position);
    return bytes;
  }

  /** The sorted names in a directory; empty if it does not exist. */
  names(directory: string, side: Side = "volatile"): string[] {
    const node = this.#node(directory, side);
    if (node?.kind !== "directory") return [];
    return [...(side === "volatile" ? node.names : node.durableNames).sorted];
  }

  /** The last name in a directory that ends with `end`; undefined without one. */
  lastName(directory: string, end: string, side: Side): string | undefined {
    const node = this.#node(directory, side);
    if (node?.kind !== "directory") return undefined;
    let last: string | undefined;
    for (const name of (side === "volatile" ? node.names : node.durableNames).keys()) {
      if ((last === undefined || name > last) && name.endsWith(end)) last = name;
    }
    return last;
  }

  has(path: string, side: Side = "volatile"): boolean {
    return this.#node(path, side) !== undefined;
  }

  /**
   * The number of unsynced bytes over all files: the possible values of `at` for a `torn` crash.
   */
  unsyncedBytes(): number {
    let bytes = 0;
    for (const file of filesOf(this.#tree())) {
      for (const change of file.unsynced) bytes += change.bytes;
    }
    return bytes;
  }

  /** Changes of names that no sync of a directory covers, oldest first. */
  pendingDirectoryOperations(): readonly DirectoryOperation[] {
    return this.#tree().pending;
  }

  /** Creates a durable file, with its directories. */
  load(path: string, bytes: Uint8Array): void {
    const tree = this.#tree();
    const parent = path.slice(0, path.lastIndexOf("/"));
    const before = new Set(tree.pending);
    tree.makeDirectory(parent);
    if (tree.peek(path) !== undefined) tree.unlink(path);
    const directory = tree.findDirectory(parent, "open");
    const file = StoredFile.holding(viewOf(bytes));
    const name = path.slice(path.lastIndexOf("/") + 1);
    tree.makeDurable(tree.pending.filter((operation) => !before.has(operation)));
    directory.names.set(name, file);
    directory.durableNames.set(name, file);
  }

  /** Removes a file durably. */
  remove(path: string): void {
    const tree = this.#tree();
    const before = new Set(tree.pending);
    tree.unlink(path);
    tree.makeDurable(tree.pending.filter((operation) => !before.has(operation)));
  }

  /** Flips one bit; bit 0 is the lowest bit of the first byte. */
  flipBit(path: string, bit: number): void {
    const position = Math.floor(bit / 8);
    const file = this.#file(path, "volatile");
    assert(position < file.volatile.length, `bit ${bit} must be within ${path}`);
    file.alter((view, owner) => {
      if (position >= view.length) return;
      const bytes = ownPage(view, owner, Math.floor(position / PAGE_BYTES));
      const inPage = position % PAGE_BYTES;
      bytes[inPage] = (bytes[inPage] as number) ^ (1 << (bit % 8));
    });
  }

  /** Replaces bytes without changing the length. */
  overwrite(path: string, position: number, bytes: Uint8Array): void {
    this.#file(path, "volatile").alter((view, owner) => {
      const room = Math.max(0, view.length - position);
      writeView(view, owner, bytes.subarray(0, room), position);
    });
  }

  /** Fills the `number`-th block of 4 KiB with zeros. */
  zeroBlock(path: string, number: number): void {
    this.overwrite(path, number * PAGE_BYTES, new Uint8Array(PAGE_BYTES));
  }

  /** Truncates a file, or extends it with zeros. */
  resize(path: string, length: number): void {
    this.#file(path, "volatile").alter((view, owner) => {
      resizeView(view, owner, length);
    });
  }

  /**
   * Writes back the dirty pages of all files, as a kernel may at any time: they become durable, and
   * a later change that reverts them can still be lost.
   */
  writeBack(): void {
    const tree = this.#tree();
    for (const file of filesOf(tree)) file.writeBack(tree.sequence);
  }

  /** Drops the clean pages from the cache, so that pages of a failed sync show their old bytes. */
  dropCaches(): void {
    for (const file of filesOf(this.#tree())) file.dropCleanPages();
  }

  #file(path: string, side: Side): StoredFile {
    const node = this.#node(path, side);
    assert(node?.kind === "file", `${path} must be a file`);
    return node;
  }

  #node(path: string, side: Side): Node | undefined {
    let node: Node | undefined = this.#tree().root;
    for (const part of path.split("/")) {
      if (part === "") continue;
      if (node?.kind !== "directory") return undefined;
      node = (side === "volatile" ? node.names : node.durableNames).get(part);
    }
    return node;
  }
}
