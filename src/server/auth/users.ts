import { createHash, createHmac, pbkdf2, randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { invalid, invisibleProblem, misconfigured } from "#base";
import { COMPUTE_FLOW, scheduled } from "#threads";
import { isClientName } from "./identity.ts";
import * as limits from "./limits.ts";
import { keysOfSalted } from "./scram.ts";
import type { ScramKeys } from "./scram.ts";
import { shown } from "./untrusted-text.ts";

/** The hash functions of the mechanisms, in Node's notation. */
export const SCRAM_HASHES = { "SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512" } as const;
export type ScramMechanism = keyof typeof SCRAM_HASHES;

const HASH_BYTES: Readonly<Record<ScramMechanism, number>> = {
  "SCRAM-SHA-256": 32,
  "SCRAM-SHA-512": 64,
};
const MECHANISMS = Object.keys(SCRAM_HASHES) as ScramMechanism[];
const SALT_BYTES = 16;

/** The format of stored SCRAM keys from RFC 5803, which PostgreSQL also uses. */
const VERIFIER =
  /^(SCRAM-SHA-\d+)\$(\d{1,9}):([A-Za-z0-9+/]+=*)\$([A-Za-z0-9+/]+=*):([A-Za-z0-9+/]+=*)$/;

export interface User {
  readonly name: string;
  /** The user's line in the users file. Comparing it detects a password change. */
  readonly line: string;
  readonly keys: Readonly<Record<ScramMechanism, ScramKeys>>;
}

const derive = promisify(pbkdf2);

/**
 * The result of PBKDF2, from which SCRAM computes its keys. The password is not normalized (RFC 4013),
 * because Kafka's clients do not normalize it either.
 */
export function saltedPassword(
  mechanism: ScramMechanism,
  password: string,
  { salt, iterations }: Pick<ScramKeys, "salt" | "iterations">,
): Promise<Buffer> {
  const length = HASH_BYTES[mechanism];
  return scheduled(COMPUTE_FLOW, () =>
    derive(password, salt, iterations, length, SCRAM_HASHES[mechanism]),
  );
}

/** Builds a user's line for the users file. Throws `INVALID_ARGUMENT` for a name that no client can have. */
export async function userLine(name: string, password: string): Promise<string> {
  if (!isClientName(name)) throw invalid(`${shown(name)} ${NAME_RULE}`);
  const iterations = limits.scramIterations;
  const verifiers = MECHANISMS.map(async (mechanism) => {
    const salt = randomBytes(SALT_BYTES);
    const salted = await saltedPassword(mechanism, password, { salt, iterations });
    const { storedKey, serverKey } = keysOfSalted(SCRAM_HASHES[mechanism], salted);
    const [s, stored, server] = [salt, storedKey, serverKey].map((each) => each.toString("base64"));
    return `${mechanism}$${iterations}:${s}$${stored}:${server}`;
  });
  return [name, ...(await Promise.all(verifiers))].join(", ");
}

const NAME_RULE =
  "is not a valid user name: use up to 64 letters, digits, spaces and ._@:/-, begin with a letter " +
  "or a digit, and do not use the prefix node:";

/** The parsed users file. */
export class Users {
  readonly #users: ReadonlyMap<string, User>;
  readonly #all: readonly User[];
  /** The HMAC key for `standIn`. Clients cannot know it, and all servers with the same file derive the same key. */
  readonly #secret: Buffer;

  private constructor(users: ReadonlyMap<string, User>, secret: string) {
    this.#users = users;
    this.#all = [...users.values()];
    // Hash once here, because HMAC would otherwise hash the whole file as its key on every login.
    this.#secret = createHash("sha512").update(secret).digest();
  }

  /** Throws `CONFIGURATION` with the file and the number of the first line that cannot be used. */
  static parse(text: string, file: string): Users {
    const users = new Map<string, User>();
    for (const [index, raw] of text.split("\n").entries()) {
      const line = raw.trim();
      if (line === "" || line.startsWith("#")) continue;
      // Messages must not quote the line: it has secret keys, or a password that was written by hand.
      const reject = (why: string): never => {
        const invisible = invisibleProblem(line);
        throw misconfigured(
          `${file}: line ${index + 1} ${why}${invisible ? `. It ${invisible}` : ""}`,
        );
      };
      const [name = "", ...verifiers] = line.split(",").map((field) => field.trim());
      const keys = verifiers.map(readVerifier);
      const [first, second] = MECHANISMS.map((mechanism) =>
        keys.find((each) => each?.mechanism === mechanism),
      );
      if (first === undefined || second === undefined || verifiers.length !== MECHANISMS.length) {
        return reject("is incomplete or damaged: create it again with proglog kafka-user");
      }
      if (!isClientName(name)) reject(`begins with ${shown(name)}, which ${NAME_RULE}`);
      if (users.has(name)) reject(`defines the user ${name} again: remove one of the lines`);
      const weak = [first, second].find(({ iterations }) => !isStrength(iterations));
      if (weak !== undefined) {
        const { scramIterationsMin: min, scramIterationsMax: max } = limits;
        reject(`has ${weak.iterations} iterations; ${min} to ${max} are allowed`);
      }
      users.set(name, { name, line, keys: { "SCRAM-SHA-256": first, "SCRAM-SHA-512": second } });
    }
    return new Users(users, text);
  }

  get isEmpty(): boolean {
    return this.#all.length === 0;
  }

  get byName(): ReadonlyMap<string, User> {
    return this.#users;
  }

  find(name: string): User | undefined {
    return this.#users.get(name);
  }

  /**
   * Returns dummy keys for an unknown user name, so that the server's responses do not show which users exist. They are
   * the same each time, and no password matches them.
   */
  standIn(name: string, mechanism: ScramMechanism): ScramKeys {
    const bytes = (purpose: string): Buffer =>
      createHmac("sha512", this.#secret).update(`${purpose} ${mechanism} ${name}`).digest();
    // Copy the iteration count and salt length from a real user. These can differ between users, so fixed values could
    // reveal that the name is unknown.
    const model = this.#all[bytes("model").readUInt32BE() % this.#all.length];
    const { salt, iterations = limits.scramIterations } = model?.keys[mechanism] ?? {};
    const length = HASH_BYTES[mechanism];
    return {
      salt: bytes("salt").subarray(0, salt?.length ?? SALT_BYTES),
      iterations,
      storedKey: bytes("stored").subarray(0, length),
      serverKey: bytes("server").subarray(0, length),
    };
  }
}

function readVerifier(text: string): (ScramKeys & { mechanism: ScramMechanism }) | undefined {
  const [, name = "", iterations, ...encoded] = VERIFIER.exec(text) ?? [];
  const mechanism = MECHANISMS.find((each) => each === name);
  if (mechanism === undefined) return undefined;
  const [salt, storedKey, serverKey] = encoded.map((each) => Buffer.from(each, "base64"));
  if (salt === undefined || storedKey === undefined || serverKey === undefined) return undefined;
  const length = HASH_BYTES[mechanism];
  if (storedKey.length !== length || serverKey.length !== length) return undefined;
  return { mechanism, salt, iterations: Number(iterations), storedKey, serverKey };
}

function isStrength(iterations: number): boolean {
  return iterations >= limits.scramIterationsMin && iterations <= limits.scramIterationsMax;
}
