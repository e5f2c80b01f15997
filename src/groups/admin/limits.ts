/** Consumer groups in one response to an operator, and partitions of one group. */
export const groupsListedMax = 1_000;
export const groupPartitionsShownMax = 10_000;
/** The groups of each topic in a list of readers. */
export const topicReadersListedMax = 100;
/** The lanes shown for one group name in a response to an operator. */
export const groupLanesShownMax = 1_000;
/** The approximate size of a response to an operator. */
export const groupAnswerBytesMax: number = 1024 * 1024;
/** The length of a group name in a metric label. Longer names with the same prefix share a label. */
export const groupLabelCharsMax = 249;
