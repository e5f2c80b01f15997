import type { Checker, Report, StateFacts, VoteFacts } from "./observation.ts";

/**
 * I2: a replica votes for at most one candidate in a term, also over restarts. A vote is durable
 * before it is sent, because a power failure could otherwise cause a second one.
 */
export class OneVote implements Checker {
  readonly #votes: Map<string, number> = new Map();
  readonly #report: Report;

  constructor(report: Report) {
    this.#report = report;
  }

  /** A leader has voted for itself. */
  observed(replica: number, { role, term }: StateFacts): void {
    if (role === "leader") this.voted(replica, term, replica);
  }

  voted(replica: number, term: number, candidate: number, kept?: VoteFacts): void {
    const isKept =
      kept === undefined || kept.term > term || isSame(kept, { term, vote: candidate });
    if (!isKept) {
      const held = `its disk has a vote for ${kept.vote} in term ${kept.term}`;
      this.#report("I2", `replica ${replica} voted for ${candidate} in term ${term}, but ${held}`);
    }
    const key = `${replica} in ${term}`;
    const other = this.#votes.get(key);
    if (other === undefined) {
      this.#votes.set(key, candidate);
    } else if (other !== candidate) {
      this.#report(
        "I2",
        `replica ${replica} voted for ${other} and for ${candidate} in term ${term}`,
      );
    }
  }
}

function isSame(a: VoteFacts, b: VoteFacts): boolean {
  return a.term === b.term && a.vote === b.vote;
}
