import Primitives

/// The users and roles of a recovery point (docs/formats/recovery-point.md, "Users and roles").
///
/// Earlier readers reject new manifest fields and new visible files. So the file is hidden, and the manifest names its
/// hash at the end of `productVersion`, which is free text.
enum PolicyFile {
    private static let marker = " policy="
    private static let hashDigits = 32

    /// The `productVersion` of a point with this policy.
    static func naming(_ policy: Bytes, in productVersion: String) throws(ArchiveError) -> String {
        let suffix = marker + (try hash(of: policy))
        var version = productVersion
        while version.utf8.count + suffix.utf8.count > ArchiveLimits.productVersionBytesMax {
            version.removeLast()
        }
        return version + suffix
    }

    static func isNamed(by manifest: Manifest) -> Bool {
        manifest.productVersion.dropLast(hashDigits).hasSuffix(marker)
    }

    /// nil if the manifest names no policy.
    static func read(namedBy manifest: Manifest, in directory: ArchiveDirectory)
        throws(ArchiveError) -> Bytes?
    {
        guard isNamed(by: manifest) else { return nil }
        let policy = try directory.read(
            object: ArchiveLayout.policy, limit: ArchiveLimits.policyBytesMax)
        guard manifest.productVersion.hasSuffix(try hash(of: policy)) else {
            throw .damaged(
                path: directory.path(of: ArchiveLayout.policy),
                reason: "the users and roles do not have the hash that the manifest states")
        }
        return policy
    }

    private static func hash(of policy: Bytes) throws(ArchiveError) -> String {
        String(try SHA256Digest(of: policy).description.prefix(hashDigits))
    }
}
