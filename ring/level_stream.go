package ring

// StreamTargetLevel is the cluster level from which coordinators note the progress of each continuous backup on its own.
const StreamTargetLevel = 9

// MaxTargetNameBytes limits the name under which coordinators note the target of a continuous backup.
const MaxTargetNameBytes = 256
