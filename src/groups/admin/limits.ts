/** The maximum number of groups in one admin response, and of partitions shown for one group. */
export const groupsListedMax = 1_000;
export const groupPartitionsShownMax = 10_000;
/** The maximum number of groups listed as readers of one topic. */
export const topicReadersListedMax = 100;
/** The maximum number of lanes shown for one group name in an admin response. */
export const groupLanesShownMax = 1_000;
/** The approximate size limit of an admin response. */
export const groupResponseBytesMax: number = 1024 * 1024;
/** The maximum length of a group name in a metric label. Longer names with the same prefix share a label. */
export const groupLabelCharsMax = 249;
