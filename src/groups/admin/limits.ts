/** Consumer groups in one answer to an operator, and partitions of one group. */
export const groupsListedMax = 1_000;
export const groupPartitionsShownMax = 10_000;
/** The groups of each topic in a list of readers. */
export const topicReadersListedMax = 100;
/** The lanes of one name of consumers in such an answer. */
export const groupLanesShownMax = 1_000;
/** The approximate size of such an answer. */
export const groupAnswerBytesMax: number = 1024 * 1024;
/** The name of a group in the label of a metric. Names with the same beginning share it. */
export const groupLabelCharsMax = 249;
