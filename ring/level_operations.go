package ring

// OperationsLevel is the cluster level from which coordinators count what each operation moves. From this level on, a drain or
// a removal may have several nodes, and a successor may start after its replacement and inherits the weight.
const OperationsLevel = 9
