import BackupRepository
import ObjectStorage
import Primitives

/// Finds the objects that could be deleted while a backup still needs them.
package struct LockAudit: Sendable {
    private static let listedMax = 1_000

    private typealias Locks = [(key: String, isPresent: Bool, lock: ObjectLock?)]

    package struct Finding: Encodable, Sendable {
        package var object: String
        package var finding: String
        package var neededUntil: UTCTime
    }

    package private(set) var findings: [Finding] = []
    package private(set) var findingsOmitted = 0
    /// Objects that are still needed.
    package private(set) var objects = 0
    /// Of those, the ones whose lock a privileged user can lift.
    package private(set) var governed = 0
    package let supportsLocks: Bool

    package init(_ chain: Chain, now: UTCTime, workspace: Workspace) async throws {
        supportsLocks = try await chain.store.supportsLocks()
        let needed = Self.needs(chain).filter { $0.until > now }
        var results = Prefetcher(needed) { [supportsLocks] need in
            try await Self.locks(of: need.entry, in: chain, supportsLocks: supportsLocks)
        }
        for (index, need) in needed.enumerated() {
            workspace.progress("auditing manifests", index, of: needed.count)
            count(try await results.next() ?? [], neededUntil: need.until)
        }
        let times = Dictionary(uniqueKeysWithValues: needed.map { ($0.entry.sequence, $0.until) })
        var census = try await DocumentCensus(of: needed.map(\.entry), in: chain, workspace)
        try await census.forEach("auditing documents") { [supportsLocks] copies, listed -> Locks in
            var locks: Locks = []
            for version in try await copies.find(listed.object, readsContent: false).originals {
                let lock = supportsLocks ? try await copies.store.lock(of: version) : nil
                locks.append((version.key, true, lock))
            }
            return locks
        } then: { listed, result in
            let until: UTCTime = listed.manifests.compactMap { times[$0] }.max() ?? now
            switch result {
            case .success(let locks): count(locks, neededUntil: until)
            case .failure(let problem): count([(problem.object, false, nil)], neededUntil: until)
            }
        }
    }

    private mutating func count(_ locks: Locks, neededUntil until: UTCTime) {
        for (key, isPresent, lock) in locks {
            objects += 1
            if lock?.mode == .governance { governed += 1 }
            if let lock, lock.until >= until { continue }
            let text =
                lock.map { "its lock ends too early, at \($0.until.wholeSeconds)" }
                ?? (isPresent ? "has no lock" : "is missing")
            if findings.count < Self.listedMax {
                findings.append(Finding(object: key, finding: text, neededUntil: until))
            } else {
                findingsOmitted += 1
            }
        }
    }

    /// A segment needs the scheduled point before it and every segment in between, and a differential point its full
    /// point. Other points need only themselves.
    private static func needs(_ chain: Chain) -> [(entry: Chain.Entry, until: UTCTime)] {
        var until = chain.entries.map(\.keepUntil)
        var later = UTCTime(microseconds: 0)
        var bases: [UInt64: UTCTime] = [:]
        var earlier: (from: UInt64, until: UTCTime)?
        for (index, entry) in chain.entries.enumerated().reversed() {
            defer { if entry.followsPruning { later = UTCTime(microseconds: 0) } }
            guard entry.origin == .scheduled else { continue }
            if entry.kind == .segment { later = max(later, entry.keepUntil) }
            until[index] = max(later, entry.keepUntil, bases[entry.sequence] ?? later)
            if let earlier, entry.sequence >= earlier.from, entry.kind == .segment {
                until[index] = max(until[index], earlier.until)
            }
            guard entry.kind == .point else { continue }
            if let base = entry.base?.sequence {
                bases[base] = max(until[index], bases[base] ?? later)
            }
            earlier = (entry.archiveFrom ?? entry.sequence, later)
            later = UTCTime(microseconds: 0)
        }
        return Array(zip(chain.entries, until)).map { (entry: $0.0, until: $0.1) }
    }

    private static func locks(
        of entry: Chain.Entry, in chain: Chain, supportsLocks: Bool
    ) async throws -> Locks {
        let packs = entry.rowCount > 0 ? try await chain.manifest(of: entry).packs : []
        var locks: Locks = []
        for (key, bytes) in [(entry.key, entry.listed.bytes)] + packs.map({ ($0.key, $0.bytes) }) {
            guard supportsLocks else {
                locks.append((key, true, nil))
                continue
            }
            let used = try await chain.store.versions(of: key).originalFirst.first {
                key == entry.key ? $0.id == entry.listed.version : $0.bytes == bytes
            }
            if let used {
                locks.append((key, true, try await chain.store.lock(of: used)))
            } else {
                locks.append((key, false, nil))
            }
        }
        return locks
    }
}
