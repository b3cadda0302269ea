package api

import "time"

// Paths that kring backup and kring restore send POST requests to. The bodies are messages of backup.proto and
// access.proto.
const (
	BackupPositionsPath = "/v1/backup/positions"
	BackupPagePath      = "/v1/backup/page"
	BackupLogsPath      = "/v1/backup/logs"
	BackupNotesPath     = "/v1/backup/notes"
	BackupTokensPath    = "/v1/backup/tokens"
	RestoreKeysPath     = "/v1/restore/keys"
	RestoreVersionsPath = "/v1/restore/versions"
	RestoreTokenPath    = "/v1/restore/token"
)

// ProtobufType is the media type of these bodies.
const ProtobufType = "application/x-protobuf"

// MaxRestoreKeys is the most keys in a request to RestoreKeysPath.
const MaxRestoreKeys = 16384

// Backups is what the coordinators know of backups and restores of the keys.
type Backups struct {
	Newest   time.Time `json:"newest,omitzero"` // the moment of the newest complete backup
	Stream   time.Time `json:"stream,omitzero"` // the newest moment that all continuous backups have reported as saved
	Streams  []Stream  `json:"streams,omitempty"`
	Restores []Restore `json:"restores,omitempty"` // unfinished restores only
}

// Stream is a continuous backup that the cluster expects.
type Stream struct {
	Target string    `json:"target,omitempty"` // empty: its release names no target
	Saved  time.Time `json:"saved"`            // the newest moment that it has reported
}

// Restore is a restore that is running or was interrupted.
type Restore struct {
	Moment   time.Time `json:"moment"`   // the moment of its backup
	Progress float64   `json:"progress"` // 0 to 1
	Reported time.Time `json:"reported"` // a running restore reports every few seconds
}
