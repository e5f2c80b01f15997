/** The bytes that each subject uses of something that all share. The subject "" stands for unknown ones. */
export class Shares {
  readonly #bySubject = new Map<string, number>();
  #total = 0;

  get total(): number {
    return this.#total;
  }

  /** The subject that uses most. Looks at all subjects. */
  get largest(): string | undefined {
    let [largest, most]: [string | undefined, number] = [undefined, 0];
    for (const [subject, bytes] of this.#bySubject) {
      if (bytes > most) [largest, most] = [subject, bytes];
    }
    return largest;
  }

  of(subject: string): number {
    return this.#bySubject.get(subject) ?? 0;
  }

  /** Negative bytes are given back. */
  add(subject: string, bytes: number): void {
    if (bytes === 0) return;
    const sum = this.of(subject) + bytes;
    if (sum === 0) this.#bySubject.delete(subject);
    else this.#bySubject.set(subject, sum);
    this.#total += bytes;
  }
}
