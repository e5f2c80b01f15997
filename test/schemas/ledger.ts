import type { Fields, RegistryApi } from "./registry-api.ts";

const SUBJECTS = 16;

/** Registers schemas that differ by a number, and remembers what servers have said about them. */
export class Ledger {
  acknowledged = 0;
  readonly #violate: (message: string) => void;
  /** Such as the number of an id. A fact never gets a second value. */
  readonly #facts = new Map<string, number>();
  #calls = 0;

  constructor(violate: (message: string) => void) {
    this.#violate = violate;
  }

  /** Two calls in a row have the same schema. Resolves with whether `writer` has acknowledged it. */
  async register(writer: RegistryApi, reader: RegistryApi): Promise<boolean> {
    const number = this.#calls++ >> 1;
    const subject = `ledger-${number % SUBJECTS}`;
    const fields = [{ name: `n${number}`, type: "int", default: 0 }];
    const schema = JSON.stringify({ type: "record", name: "Entry", fields });
    const answer = await writer
      .ask(`POST /subjects/${subject}/versions`, { schema })
      .catch(() => undefined);
    if (answer?.id === undefined) return false;
    this.acknowledged += 1;
    this.#note({ ...answer, subject, schema });
    const read = await reader.ask(`GET /schemas/ids/${answer.id}`).catch(() => undefined);
    if (read?.error_code === 40403) {
      this.#violate(`a server lacks the acknowledged id ${answer.id}`);
    }
    if (read?.schema !== undefined) this.#note({ ...answer, subject, schema: read.schema });
    return true;
  }

  /** The server must have all that any server has shown so far. */
  async compare(server: RegistryApi): Promise<void> {
    const missing = new Set(this.#facts.keys());
    for (const version of await server.ask<Fields[]>("GET /schemas?subjectPrefix=ledger-")) {
      for (const fact of this.#note(version)) missing.delete(fact);
    }
    for (const fact of missing) this.#violate(`a server has lost ${fact}`);
  }

  #note({ id, subject, version, schema }: Fields): string[] {
    const number = Number(/"n(\d+)"/.exec(schema)?.[1]);
    const facts = {
      [`the schema of id ${id}`]: number,
      [`the schema of version ${version} of ${subject}`]: number,
      [`the id of schema ${number}`]: id,
      [`the version of schema ${number}`]: version,
    };
    for (const [fact, value] of Object.entries(facts)) {
      const former = this.#facts.get(fact) ?? value;
      if (former !== value) this.#violate(`${fact} was ${former}, and is ${value}`);
      this.#facts.set(fact, value);
    }
    return Object.keys(facts);
  }
}
