/** The differences from released declarations that the comparison accepts. A new one breaks programs: avoid it. */

/** Interfaces that may gain required members, as classes may, because programs do not implement them. */
export const GROWING: readonly string[] = [
  // `completeConfig` and `loadConfig` fill in every setting.
  "AgentConfig",
  // A table of the gRPC methods' types.
  "ControlMethods",
];

/** For each base class that is newer than a release, a class that declared its members in that release. */
export const EXTRACTED_FROM: Readonly<Record<string, string>> = { TopicJobs: "Topic" };

/** Lists of names that grow with the product. They are compared in one direction only. */
export const OPEN_UNIONS: readonly string[] = ["ControlMethodName", "SettingName"];

const DISTINGUISHES_RESULTS = "Programs for 0.7.0 use this name with `in` to distinguish results.";
const RETURNS_DUPLICATE =
  "Since 0.8.0, a call with `jobId` returns `duplicate`, which a stub with the overloads of 0.7.0 lacks.";
const TAKES_JOB_ID = "Since 0.8.0, a request may name its job without an offset.";
const INTERNAL =
  "0.8.0 changed this part of the storage engine, which `proglog/log` exposes indirectly.";

/**
 * For each release, the types and members that are not compared, with the reason. In each case, no type suits the
 * programs of both 0.7.0 and 0.8.0. `docs/upgrades.md` tells users what to change.
 */
export const EXCEPTIONS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "0.7.0": {
    JobState:
      "Since 0.8.0, any job can be `cancelled`, so an exhaustive switch must handle that state.",
    "Delivery.progress":
      "Handlers for 0.8.0 call it without a check, so a complete fake must have it.",
    "HttpLog.produce": RETURNS_DUPLICATE,
    "HttpWholeTopic.produce": RETURNS_DUPLICATE,
    "GetJobStateRequest.offset": TAKES_JOB_ID,
    "WaitForJobsRequest.jobs": TAKES_JOB_ID,
    Arena: INTERNAL,
    FilePart: INTERNAL,
    "RunSource.remainsAt": INTERNAL,
  },
  "0.8.0": {
    "ScheduleAnswer.partition": DISTINGUISHES_RESULTS,
    "ScheduleAnswer.offset": DISTINGUISHES_RESULTS,
    "ScheduleAnswer.term": DISTINGUISHES_RESULTS,
    "ScheduleAnswer.timestampMs": DISTINGUISHES_RESULTS,
    "ProduceAnswer.partition": DISTINGUISHES_RESULTS,
    "Ack.partition": DISTINGUISHES_RESULTS,
  },
};
