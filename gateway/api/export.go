package api

// ExportPrefixHeader marks the calls of kring export to BackupPositionsPath, BackupLogsPath and BackupPagePath. Its
// value is the exported prefix in base64url, and may be empty. The call then needs only the right to list that prefix,
// returns no other keys, and gives exact positions only for those keys.
const ExportPrefixHeader = "Kring-Export-Prefix"
