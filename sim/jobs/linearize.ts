/** Searches for the orders of concurrent events that the model allows. */
import { isDeepStrictEqual } from "node:util";

export interface Event<State> {
  readonly rule: string;
  readonly text: string;
  /** The states that can follow. None if the event cannot happen in this state. */
  readonly apply: (state: State) => readonly State[];
  /** It changes nothing, so the first state that allows it is as good as any. */
  readonly isRead?: boolean;
  /** Events from the log happen in the order of their entries. */
  readonly index?: number;
}

export interface Linearized<State> {
  /** Several if a call without a response may have had its effect. */
  readonly states: State[];
  /** If there is no state: the events that the best order leaves unexplained. */
  readonly unexplained: readonly Event<State>[];
}

export function linearize<State>(
  starts: readonly State[],
  events: readonly Event<State>[],
): Linearized<State> {
  const visited = new Map<string, State[]>();
  let unexplained = events;
  const visit = (state: State, remaining: readonly Event<State>[]): void => {
    const left = remaining.filter(({ isRead, apply }) => !isRead || apply(state).length === 0);
    const key = left.map((event) => events.indexOf(event)).join();
    const known = visited.get(key) ?? [];
    if (known.some((other) => isDeepStrictEqual(other, state))) return;
    visited.set(key, [...known, state]);
    if (left.length < unexplained.length) unexplained = left;
    const firstIndex = Math.min(...left.map(({ index }) => index ?? Infinity));
    for (const event of left) {
      if (event.isRead || (event.index ?? 0) > firstIndex) continue;
      const others = left.filter((other) => other !== event);
      for (const next of event.apply(state)) visit(next, others);
    }
  };
  for (const start of starts) visit(start, events);
  return { states: visited.get("") ?? [], unexplained };
}
