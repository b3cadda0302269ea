package api

// ExportPrefixHeader marks the calls of kring export to BackupPositionsPath, BackupLogsPath and BackupPagePath. Its
// value is the exported prefix in base64url. The call then needs only the right to list that prefix, and returns no
// other keys.
const ExportPrefixHeader = "Kring-Export-Prefix"
