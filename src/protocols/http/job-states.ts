/**
 * The browser client of release 0.7.0 passes on any state that it receives. So a request that it could have sent gets
 * `unknown` with the flag `cancelled`, which `responseFromJson` turns back into that state.
 */
import type { ControlMethodName, ControlResponse } from "#api/methods";
import { withFields } from "#base";
import type { EndedJobs, JobPosition, JobReport, WaitForJobsRequest } from "#base";

type Response = ControlResponse<ControlMethodName>;

export function withReleasedStates(
  name: ControlMethodName,
  request: object,
  response: Response,
): Response {
  if (name === "GetJobState") return reportFor(request, response as JobReport);
  if (name !== "WaitForJobs") return response;
  const { jobs: asked = [] } = request as WaitForJobsRequest;
  const ended = response as EndedJobs;
  return withFields(ended, {
    jobs: ended.jobs.map((job) => reportFor(asked[job.index ?? 0] ?? {}, job)),
  });
}

function reportFor({ receipt, jobId }: JobPosition, report: JobReport): JobReport {
  if (report.state !== "cancelled" || receipt || jobId) return report;
  return withFields(report, { state: "unknown" as const, cancelled: true });
}
