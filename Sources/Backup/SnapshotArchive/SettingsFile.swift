import Primitives

/// The cluster's settings in a recovery point. Like `PolicyFile`, it is hidden, and named in `productVersion`.
enum SettingsFile {
    private static let marker = "s="
    private static let hashDigits = 16

    /// The hash comes first, because `PolicyFile` shortens the text from its end.
    static func naming(_ settings: Bytes, in productVersion: String) throws(ArchiveError) -> String
    {
        try word(for: settings) + " " + (productVersion.split(separator: " ").last ?? "").prefix(32)
    }

    /// nil if the manifest names no settings.
    static func read(namedBy manifest: Manifest, in directory: ArchiveDirectory)
        throws(ArchiveError) -> Bytes?
    {
        guard manifest.productVersion.hasPrefix(marker) else { return nil }
        let settings = try directory.read(
            object: ArchiveLayout.settings, limit: ArchiveLimits.policyBytesMax)
        guard manifest.productVersion.hasPrefix(try word(for: settings)) else {
            throw .damaged(
                path: directory.path(of: ArchiveLayout.settings),
                reason: "the settings do not have the hash that the manifest states")
        }
        return settings
    }

    private static func word(for settings: Bytes) throws(ArchiveError) -> String {
        try marker + SHA256Digest(of: settings).description.prefix(hashDigits)
    }
}
