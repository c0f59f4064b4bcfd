import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore

/// The checks of the repository.
extension Drill {
    func checkChain(_ chain: Chain) async throws {
        report.manifestSigners = chain.signers.map(\.description)
        var verifier = ChainVerifier(chain, identities: [], workspace: workspace)
        let warnings = try await verifier.verifyAll() + [chain.doubtfulTail].compactMap(\.self)
        let points = chain.entries.count { $0.kind == .point }
        let findings = verifier.problems.map(\.description) + warnings
        record(
            "Chain", !verifier.problems.isEmpty ? .fail : warnings.isEmpty ? .pass : .warn,
            principle: 3,
            findings.isEmpty
                ? "The chain of \(points.counting("point")) and \((chain.entries.count - points).counting("segment"))\(chain.ranges?.last.map { " from manifest \($0.lowerBound) on" } ?? "") is whole, and every pack has its hash."
                : findings.prefix(5).joined(separator: "; "))
        let proved: String =
            "Every manifest that was used is signed by a key known offline"
            + (Set(chain.signers).isSubset(of: settings.trust.signers)
                ? "" : " or linked to one by rotations")
            + settings.trust.keys.distrusted.map { ", with \($0) distrusted from \($1)" }.sorted()
            .joined()
        record(
            "Origin", settings.trust.signers.isEmpty ? .warn : .pass, principle: 4,
            settings.trust.signers.isEmpty
                ? "The origin is unproved: no --signer was given."
                : settings.trust.trustedBefore.map {
                    "\(proved), and was stored before \($0). \(chain.untrusted) later ones were ignored."
                } ?? "\(proved).")
        guard chain.overlaid > 0 else { return }
        record(
            "Tampering", .warn, principle: 5,
            "\(chain.overlaid) manifests have a delete marker or a newer version laid over them. The originals were used."
        )
    }

    func checkLocks(_ chain: Chain) async throws {
        let audit = try await LockAudit(chain, now: .now, workspace: workspace)
        let count = audit.findings.count + audit.findingsOmitted
        if !audit.supportsLocks {
            record(
                "Locks", chain.store.hasVersions ? .fail : .warn, principle: 1,
                "The repository has no Object Lock, so anybody who can write to it can delete the backups."
            )
        } else if let first = audit.findings.first {
            record(
                "Locks", .fail, principle: 1,
                "\(count) of \(audit.objects) objects are not locked for long enough. \(first.object) \(first.finding)."
            )
        } else if audit.governed > 0 {
            record(
                "Locks", .warn, principle: 1,
                "\(audit.governed) of \(audit.objects) objects have a governance lock, which a privileged user can lift."
            )
        } else {
            record(
                "Locks", .pass, principle: 1,
                "All \(audit.objects) objects have a compliance lock for as long as they are needed."
            )
        }
    }

    /// Shows that the checks can fail: one bit is flipped in a copy of one pack, and both the hash check and the
    /// decryption must reject it.
    func checkDamagedCopy(_ plan: RestorePlan, _ chain: Chain) async throws {
        guard let entry = ([plan.point] + plan.segments).first(where: { $0.rowCount > 0 }),
            let pack = try await chain.manifest(of: entry).rowPacks.randomElement()
        else {
            return record(
                "Damaged copy", .warn, principle: 3,
                "The backup is empty, so there is no pack to damage.")
        }
        var copy = try await pack.fetch(from: chain.store)
        let offset = Int.random(in: 0..<copy.count)
        copy[offset] ^= 1
        let problem = try await workspace.withDirectory { directory -> BackupProblem? in
            let store = DirectoryStore(path: directory)
            _ = try await store.create(pack.key, copy, lock: nil)
            do { _ = try await pack.fetch(from: store) } catch let problem as BackupProblem {
                return problem
            }
            return nil
        }
        let isFound =
            problem?.kind == .altered && (try? pack.open(copy, with: settings.identities)) == nil
        record(
            "Damaged copy", isFound ? .pass : .fail, principle: 3,
            "A copy of a pack with one bit flipped at byte \(offset) was "
                + (isFound ? "rejected by its hash and by decryption." : "accepted."))
    }

    /// From a day before the restored time, or from the start of an archive without a catalogue. Untrusted manifests
    /// are included, since they may show the attack.
    func readTimeline(_ restored: RestorePlan, _ trusted: Chain) async throws {
        var chain = trusted
        if trusted.untrusted > 0 || !settings.trust.keys.distrusted.isEmpty || trusted.ranges != nil
        {
            let period = Chain.Period(from: restored.time.adding(seconds: -86_400), to: nil)
            let all = try await Chain.read(
                store, for: period, trust: Trust(signers: settings.trust.signers),
                workspace: workspace)
            if (try? all.requireNoFork()) != nil { chain = all }
        }
        let timeline = try await Timeline(
            of: chain, identities: settings.identities, workspace: workspace)
        report.intervalSeconds = timeline.intervalSeconds
        report.timeline = DrillReport.Interval.totals(of: timeline)
        report.gaps = timeline.gaps.isEmpty ? nil : timeline.gaps
        let unexamined = timeline.gaps.first(where: \.isSuspect)
        guard !timeline.outliers.isEmpty || unexamined != nil else {
            return record(
                "Timeline", .pass, principle: 5,
                "No outlier was found from \(timeline.from) to \(timeline.to).")
        }
        report.lastClean = timeline.lastClean
        var seen: Set<String> = [""]
        let actors = timeline.outliers.flatMap(\.suspects).filter {
            seen.insert($0).inserted
        }
        report.outlierActors = actors.isEmpty ? nil : actors
        let named =
            actors.prefix(3).map(\.debugDescription)
            + (actors.count > 3 ? ["\(actors.count - 3) more"] : [])
        let authors = named.isEmpty ? "" : ", by \(named.joined(separator: ", "))"
        let kinds = Set(timeline.outliers.map(\.kind.rawValue)).sorted().joined(separator: " and ")
        let isClean = timeline.lastClean.map { restored.time <= $0 } ?? false
        let findings = [
            timeline.outliers.first.map { "Found \(kinds) from \($0.onset)\(authors)." },
            unexamined.map { "There is a \($0)." },
            timeline.lastClean.map {
                "The restored state is from \(isClean ? "no later than" : "after") the last clean moment, \($0)."
            } ?? "No moment is known to be clean.",
        ]
        record(
            "Timeline", isClean ? .pass : .warn, principle: 5,
            findings.compactMap(\.self).joined(separator: " "))
    }
}
