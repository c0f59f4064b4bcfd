import BackupRepository
import Cryptography
import FHIRSearch
import Primitives
import RecordModel
import RecoveryRepository

extension RestorePlan {
    /// An expunge also erases the versions that are not archived yet. If it falls between the target and the upload of
    /// the changes before the target, the restore may lack the version that was then current. The archive keeps no
    /// trace of that version, so a warning can only say "may".
    func expungeWarnings(
        in chain: Chain, identities: [AgeIdentity], of isRestored: (ChainManifest.Keyspace) -> Bool
    ) async throws -> [String] {
        guard let cutTime, let last = segments.last else { return [] }
        // A backlog is uploaded in several segments, and the marker may be in a later one.
        let following = chain.entries.filter {
            $0.kind == .segment && $0.sequence > last.sequence
                && $0.firstWrite.map { $0 <= last.created } == true
        }
        var scan = ExpungeScan(target: cutTime)
        for entry in segments.filter({ max($0.created, $0.lastWrite) > cutTime }) + following {
            do {
                for part in try await chain.manifest(of: entry).keyspaces where isRestored(part) {
                    try await scan.read(
                        part, uploaded: entry.sequence <= last.sequence ? entry.created : nil
                    ) {
                        try await $0.rows(from: chain, with: identities)
                    }
                }
            } catch let problem as BackupProblem where entry.sequence > last.sequence {
                return scan.warnings + [
                    "the changes just after the target were not checked for expunges: \(problem)"
                ]
            }
        }
        return scan.warnings
    }
}

private struct ExpungeScan {
    private let target: UTCTime
    /// By keyspace: until when changes from before the target may have waited for their upload.
    private var exposed: [String: UTCTime] = [:]
    private var found: [String: (count: Int, last: UTCTime)] = [:]

    init(target: UTCTime) { self.target = target }

    var warnings: [String] {
        found.sorted { $0.key < $1.key }.map {
            "keyspace \($0): \($1.count.counting("record")) may be restored in an older version, or not at all, having been expunged before the archive reached the target; `spinectl backup diff \(target) \($1.last) --records` includes those that are restored"
        }
    }

    /// - Parameter uploaded: nil if the part has no change from before the target.
    mutating func read(
        _ part: ChainManifest.Keyspace, uploaded: UTCTime?, rows: (Pack) async throws -> Bytes
    ) async throws {
        guard part.revision > part.afterRevision else { return }
        let name = String(part.name.prefix { $0 != "." })
        var until = uploaded.map { max($0, part.lastWrite, exposed[name] ?? $0) } ?? exposed[name]
        for pack in part.packs where until != nil {
            var rest = try await rows(pack)[...]
            while !rest.isEmpty {
                let row = try RowView(taking: &rest)
                let time = UTCTime(microseconds: row.microseconds)
                guard time > target else { continue }
                // The part's first revision is after the target, so all are, except for a transaction's late part.
                if row.modRevision.rawValue == part.afterRevision + 1, part.ancestors == nil,
                    part.firstWrite ?? time > target
                {
                    until = exposed[name]
                }
                guard row.isExpunge, !row.isByRetention, let until, time <= until else { continue }
                let known = found[name] ?? (0, time)
                found[name] = (known.count + 1, max(known.last, time))
            }
        }
        exposed[name] = until
    }
}
