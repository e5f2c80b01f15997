/**
 * The types in the signature of `jobState` and `waitForJob`. In 0.7.0, these methods took a position, and returned a
 * `JobStatus`. In 0.8.0, they took any reference, and returned a `JobInfo`. One signature serves the calls and the
 * stubs of both releases. Plain overloads cannot: a stub gets the union of their parameters, and must fit each result.
 *
 * Programs pass none of its type parameters. `Given` is the type of the argument, and `Declared` the type that the
 * program expects. `In` and `Out` select the sides of `ByUse` for the argument and the result. They are separate,
 * because a call whose result a stub returns infers the stub's `Out`, but must still accept any reference.
 *
 * `WithRecord` is the type of the option `record`. `waitForJob` lacks that option, but has the type parameter, because
 * a union of the two methods can be called only if their type parameters are identical.
 *
 * `In` also hides from stubs that `jobs` and the calls about pending records take more than they did in 0.8.0.
 *
 * Extend these methods with optional options and fields. An overload breaks forwarding stubs and calls on unions.
 */
import type {
  JobContents,
  JobInfo,
  JobPosition,
  JobReference,
  JobStatus,
  ListableState,
  ListedState,
} from "./job-types.ts";

/**
 * Index this with `Lowercase<Use>`, for a type parameter `Use extends string = "call"`. A call gets the default. A stub
 * gets the constraint, as do `Parameters`, `ReturnType` and `Function.call`. Without `Lowercase`, TypeScript would
 * infer `Use` from an argument of a type such as `Rows[Name]`.
 */
type ByUse<ForCalls, ForStubs> = { call: ForCalls } & Record<string, ForStubs>;

/** Equals `Result`, but lets TypeScript infer `T`, which it does only if a branch mentions it. */
type Inferring<T, Result> = [T] extends [never] ? T : Result;

/** A {@link JobReference}. A stub sees only positions, unless you annotate its parameter. */
export type JobArgument<Given, In extends string> = Inferring<
  Given,
  ByUse<JobReference, JobPosition & Pick<JobReference, "jobId">>[Lowercase<In>]
>;

/** The `id` of a delayed record or schedule, or a {@link JobReference} such as `{ jobId }`. A stub sees only strings. */
export type PendingArgument<In extends string> = ByUse<
  string | JobReference,
  string
>[Lowercase<In>];

/** A {@link ListableState}. A stub sees only a {@link ListedState}. */
export type StateArgument<In extends string> = ByUse<ListableState, ListedState>[Lowercase<In>];

// Without a member that is not generic, a stub could not pass an object literal to a promise's `resolve`.
/**
 * A {@link JobInfo}. For a position without a receipt, and for the result of a plain `produce()`, it is the wider
 * {@link JobStatus}, unless you declare it as a `JobInfo`. A stub may return any `JobStatus`.
 */
export type JobLookup<Given, Declared, Out extends string, Extra = unknown> =
  | (JobInfo & JobContents<never>)
  | ByUse<
      ([Declared] extends [JobInfo | null | undefined] ? JobInfo : StatusFor<Given>) & Extra,
      JobStatus
    >[Lowercase<Out>]
  | Inferring<Declared, never>;

/** {@link JobContents} if the option `record` may be true. Other calls and stubs keep the result type of 0.8.0. */
export type ContentsFor<WithRecord, R, Out extends string> = ByUse<
  true extends WithRecord ? JobContents<R> : unknown,
  unknown
>[Lowercase<Out>];

// The conditions distribute, so that a generic argument is judged by its constraint. TypeScript then also takes each
// true branch whose condition is a subtype of the constraint. `receipt?: unknown` prevents that for `JobReference`.
/** The arguments that 0.7.0 accepted, including `any`, give a type to which any literal status can be assigned. */
type StatusFor<Given, Whole = Given> = Given extends { readonly receipt: unknown } | JobInfo
  ? JobInfo
  : Given extends { readonly offset: number; readonly receipt?: unknown }
    ? [Whole, Extract<keyof Given, "~job">] extends [JobPosition, never]
      ? JobStatus
      : JobInfo
    : JobInfo;
