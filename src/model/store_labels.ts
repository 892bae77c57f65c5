/** The label that an administrator sets to the machine of a store. Replicas never share its value. */
export const hostLabelKey = 'host';
/** The label with which a store without a host label identifies its machine. Replicas avoid sharing it. */
export const machineLabelKey = 'machine';
