import BackupRepository
import Cryptography
import ObjectStorage
import Primitives

/// What the recovery team knows from outside the repository, and what follows from that by key succession.
package struct Trust: Sendable {
    struct Handover: Sendable {
        var sequence: UInt64
        var stored: UTCTime
        /// When the key was rotated.
        var time: UTCTime?
    }

    /// Manifests that the repository stored at this time or later are ignored.
    package var trustedBefore: UTCTime?
    package private(set) var keys: SignerTrust
    /// For each replaced key, the first manifest that a successor has signed; nil until the repository has been read.
    private(set) var retirements: [Signer: Handover]?
    private(set) var warnings: [String] = []

    package init(
        signers: [Signer] = [], distrusted: [Signer: UTCTime] = [:], trustedBefore: UTCTime? = nil
    ) {
        keys = SignerTrust(signers: signers, distrusted: distrusted)
        self.trustedBefore = trustedBefore
    }

    /// Empty: any valid signature is accepted, which proves nothing about the origin.
    package var signers: [Signer] { keys.signers }

    func followingSuccessions(in store: any ObjectStore) async throws -> Trust {
        guard retirements == nil else { return self }
        var trust = self
        var firsts: [Signer: Handover] = [:]
        for object in try await SuccessionObject.list(in: store) where firsts[object.signer] == nil
        {
            guard let version = object.versions.originalFirst.first,
                isInTime(version.stored, isMultipart: version.isMultipart)
            else { continue }
            guard let succession = try await object.read(version, from: store),
                trust.keys.learn(succession, stored: version.isMultipart ? nil : version.stored)
            else {
                trust.warnings.append("\(version.key) is not a valid key succession; ignored")
                continue
            }
            // Another writer may have taken the number.
            guard
                let (listed, stored) = try await StoredManifest.list(
                    from: object.sequence, through: object.sequence, in: store
                ).first?.first(in: store),
                stored.signer == object.signer,
                isInTime(listed.stored, isMultipart: listed.isMultipart),
                !isDistrusted(stored.signer, listed)
            else { continue }
            firsts[object.signer] = Handover(
                sequence: object.sequence, stored: listed.stored)
        }
        trust.retire(before: firsts)
        trust.warnings += trust.keys.forked.map {
            "\($0) has signed several successors, so it was stolen; give the cluster's current key as --signer"
        }.sorted()
        return trust
    }

    /// A thief's successor counts only if no trusted one is known.
    private mutating func retire(before firsts: [Signer: Handover]) {
        let trusted = keys.current.union(keys.former)
        func rank(_ first: (key: Signer, value: Handover)) -> (Int, UInt64) {
            (trusted.contains(first.key) ? 0 : 1, first.value.sequence)
        }
        var ends: [Signer: Handover] = [:]
        for (signer, first) in firsts.sorted(by: { rank($0) < rank($1) }) {
            for old in keys.replaced(by: signer) where ends[old] == nil {
                ends[old] = Handover(
                    sequence: first.sequence, stored: first.stored,
                    time: keys.end(of: old, before: signer))
            }
        }
        retirements = ends
    }

    private func isInTime(_ stored: UTCTime, isMultipart: Bool) -> Bool {
        trustedBefore.map { stored < $0 && !isMultipart } ?? true
    }

    /// S3 dates a multipart upload by its start.
    private func isDistrusted(_ signer: Signer, _ listed: ListedManifest) -> Bool {
        keys.distrusted[signer].map { listed.isMultipart || $0 <= listed.stored } ?? false
    }

    /// Why a key may not have signed the manifest with this number; nil if it may.
    func objection(to signer: Signer, at sequence: UInt64) -> String? {
        let end: UInt64? = retirements?[signer]?.sequence
        if let end, end <= sequence { return "which had been replaced by manifest \(end)" }
        return signers.isEmpty || keys.current.contains(signer)
            || end != nil && keys.former.contains(signer) ? nil : "which is not a --signer"
    }

    func objection(to signer: Signer, of listed: ListedManifest) -> String? {
        isDistrusted(signer, listed)
            ? "and stored after the time of its --distrust"
            : objection(to: signer, at: listed.sequence)
    }

    /// The first version of a manifest that is valid and trusted.
    func first(of listed: ListedManifest?, in store: any ObjectStore) async throws -> (
        listed: ListedManifest, stored: StoredManifest
    )? {
        var rest = listed
        while let candidate = rest {
            do {
                let stored = try await candidate.read(from: store)
                if objection(to: stored.signer, of: candidate) == nil { return (candidate, stored) }
            } catch is BackupProblem {}
            rest = candidate.next
        }
        return nil
    }

    /// Whether both keys are one cluster's.
    func isSameCluster(_ one: Signer, _ other: Signer) -> Bool {
        one == other || keys.replaced(by: one).contains(other)
            || keys.replaced(by: other).contains(one)
    }

    /// The chain cannot show that it once went on after `last`, but a catalogue can.
    func lostTail(after last: UInt64, in store: any ObjectStore) async throws -> BackupProblem? {
        let limit: UTCTime? = ([trustedBefore].compactMap(\.self) + keys.distrusted.values).min()
        let catalogue = try await Catalogue.orphaned(in: store, above: last, before: limit) {
            objection(to: $0, at: $1) == nil
        }
        guard let catalogue, let head = catalogue.head else { return nil }
        let reached: UTCTime? = (catalogue.runs.map(\.complete) + catalogue.points.map(\.time))
            .max()
        return BackupProblem(
            .missing,
            "the newest manifests are missing: the repository ends with manifest \(last), but a signed catalogue names manifest \(head.sequence)"
                + (reached.map { " and backups through \($0)" } ?? "")
                + "; if there is a copy, use it or run `spinectl backup repair`")
    }

    /// nil if a key is distrusted, since a catalogue would include its manifests.
    func catalogue(in store: any ObjectStore) async throws -> Catalogue? {
        guard keys.distrusted.isEmpty else { return nil }
        return try await Catalogue.newest(in: store, before: trustedBefore) {
            objection(to: $0, at: $1) == nil
        }
    }
}
