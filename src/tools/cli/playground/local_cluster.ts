// Scripts written for earlier releases load the local cluster from this path.
export * from '../../local_cluster/local_cluster.js';
