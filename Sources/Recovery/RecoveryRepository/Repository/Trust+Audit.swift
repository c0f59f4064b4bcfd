import BackupRepository
import Cryptography
import ObjectStorage
import Primitives

extension Trust {
    /// The keys with which to check the repository's audit log. A backup key among `signers` stands for the first
    /// audit key that it endorsed. Later ones follow by succession, so a thief's endorsement adds nothing.
    package func auditSigners(in store: any ObjectStore, warn: (String) -> Void) async throws
        -> [Signer]
    {
        guard !signers.isEmpty else { return [] }
        let trust = try await followingSuccessions(in: store)
        let known = trust.keys.current.union(trust.keys.former)
        var versions: [ObjectVersion] = []
        try await store.list(prefix: AuditEndorsement.prefix, after: nil) {
            versions += $0.originalFirst.prefix(1).filter { !$0.isMultipart }
        }
        var (endorsed, isAuditKeyGiven): (Signer?, Bool) = (nil, false)
        var files = Prefetcher(versions.sorted { $0.stored < $1.stored }) {
            let content = try await store.read($0.key, version: $0.id, limit: 4_096)
            return ($0, content)
        }
        while let (version, content) = try await files.next() {
            guard case .bytes(let file) = content,
                let (backup, audit) = try? AuditEndorsement.signers(in: file, named: version.key)
            else {
                warn("\(version.key) is not a valid endorsement; ignored")
                continue
            }
            guard known.contains(backup),
                keys.distrusted.values.allSatisfy({ version.stored < $0 }),
                trust.retirements?[backup].map({ version.stored <= $0.stored })
                    ?? trust.keys.current.contains(backup)
            else { continue }
            endorsed = endorsed ?? audit
            isAuditKeyGiven = isAuditKeyGiven || signers.contains(audit)
        }
        if let endorsed { return isAuditKeyGiven ? signers : signers + [endorsed] }
        guard
            let first = try await StoredManifest.list(limit: 1, in: store).first?.first(in: store),
            signers.allSatisfy({ trust.isSameCluster($0, first.stored.signer) })
        else { return signers }
        throw BackupProblem(
            .unknownSigner,
            "--signer is the key of the backups, and \(store) has no trusted endorsement of the audit log's key; give the signer from `spinectl audit status`, or omit --signer to read the log without proof of its origin"
        )
    }
}
