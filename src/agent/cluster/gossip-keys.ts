import { createHash } from "node:crypto";
import * as fs from "node:fs";
import * as path from "node:path";
import { decodeText, misconfigured, ProglogError } from "#base";
import type { Observer } from "#base";
import { syncDirectorySync } from "#storage/log";
import type { GossipKeys } from "#cluster/membership";
import { Keyring } from "#cluster/transport";

const FORMAT = 1;
/** Only the owner can read the keys. */
const MODE = 0o600;
/** Symbolic links in a data directory are not followed. Windows has no O_NOFOLLOW; the undefined value counts as 0. */
const READ = fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW;

/**
 * Holds the gossip encryption keys, which an operator can change at run time with `serf keys`. Such changes are saved
 * to a file, so that a restart does not bring back a removed key. If the keys in the server's configuration are
 * changed, they take precedence over the saved keys.
 */
export class GossipKeyring implements GossipKeys {
  readonly keyring: Keyring;
  readonly #file: string;
  readonly #configuredBy: string;

  /**
   * `configured` holds the keys in base64; the first is used for encryption. Without keys, gossip is not encrypted and
   * the file is ignored.
   */
  constructor(file: string, configured: readonly string[], observer: Observer) {
    this.#file = file;
    if (process.argv.some((argument) => configured.some((key) => argument.includes(key)))) {
      const reason =
        "command-line arguments are visible to all users of this machine: set the gossip key in " +
        "PROGLOG_GOSSIP_KEY or in the configuration file, and rotate the key if others may have seen it";
      observer.log("warn", "gossip.key-exposed", { reason });
    }
    this.#configuredBy = createHash("sha256").update(configured.join()).digest("base64");
    const kept = configured.length === 0 ? undefined : this.#read();
    if (kept !== undefined) observer.log("info", "gossip.keys-kept", { keys: kept.length });
    const keys = kept ?? configured;
    this.keyring = new Keyring(keys.map((key) => Buffer.from(key, "base64")));
  }

  get isEmpty(): boolean {
    return this.keyring.isEmpty;
  }

  list(): readonly string[] {
    return this.keyring.list();
  }

  install(key: Uint8Array): void {
    this.keyring.install(key);
    this.#keep();
  }

  use(key: Uint8Array): void {
    this.keyring.use(key);
    this.#keep();
  }

  remove(key: Uint8Array): void {
    this.keyring.remove(key);
    this.#keep();
  }

  /**
   * Persists the keys. Throws `STORAGE_FAILED` if the write fails; the change then stays in effect only until a
   * restart.
   */
  #keep(): void {
    const said = { format: FORMAT, configured_by: this.#configuredBy, keys: this.list() };
    const temporary = `${this.#file}.tmp`;
    try {
      fs.rmSync(temporary, { force: true });
      const text = `${JSON.stringify(said)}\n`;
      // Use the `flush` option to fsync the file while it is still open for writing. Reopening it read-only to fsync it
      // would fail on Windows.
      fs.writeFileSync(temporary, text, { mode: MODE, flag: "wx", flush: true });
      fs.renameSync(temporary, this.#file);
      syncDirectorySync(path.dirname(this.#file));
    } catch (cause) {
      const sentence =
        "the gossip keys were changed but could not be saved to disk: after a restart, the server will use the old keys";
      throw new ProglogError("STORAGE_FAILED", sentence, { cause });
    }
  }

  /**
   * Reads the keys from the file. Returns undefined if there is no file, or if the configured keys have changed since
   * it was written.
   */
  #read(): readonly string[] | undefined {
    let text: string;
    try {
      text = readText(this.#file);
    } catch (cause) {
      if (cause instanceof ProglogError) throw cause;
      const { code, message } = cause as NodeJS.ErrnoException;
      if (code === "ENOENT") return undefined;
      if (code === "ELOOP") {
        const sentence = `${this.#file} is a symbolic link: replace it with the file that it points to`;
        throw misconfigured(sentence, cause);
      }
      throw new ProglogError("STORAGE_FAILED", `${this.#file} cannot be read: ${message}`, {
        cause,
      });
    }
    const { format, configured_by: by, keys } = parse(text);
    const areTexts = Array.isArray(keys) && keys.every((key) => typeof key === "string");
    if (!areTexts || format !== FORMAT || keys.length === 0) {
      throw misconfigured(
        `${this.#file} contains no valid keys: delete it to use the keys from --gossip-key`,
      );
    }
    if (by === this.#configuredBy) return keys;
    fs.rmSync(this.#file);
    return undefined;
  }
}

function readText(file: string): string {
  const descriptor = fs.openSync(file, READ);
  try {
    return decodeText(fs.readFileSync(descriptor), file, "CONFIGURATION");
  } finally {
    fs.closeSync(descriptor);
  }
}

function parse(text: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? { ...value } : {};
  } catch {
    return {};
  }
}
