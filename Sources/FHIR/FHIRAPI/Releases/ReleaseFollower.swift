import FHIRDatabase
import FHIRTerminology
import Logging
import Primitives
import RecordModel
import SNOMED
import StoreAPI
import Synchronization
import TransportSecurity
import WireProtocol

/// Keeps every stored terminology release open on this member, and knows which is in use (docs/decisions/0064-terminology.md).
///
/// Invariants:
/// 1. A request gets the `current` of a linearizable read that began after the request did, or at most one lease
///    before it and found no `next`. A switch sets `next`, and waits for a lease before it changes `current`.
/// 2. Only while such reads fail does it get the last `current` that this member has seen.
package final class ReleaseFollower: ReleaseSource {
    private struct State {
        /// With the time at which its read began.
        var confirmed: (catalogue: ReleaseCatalogue, at: ContinuousClock.Instant)?
        /// From the last read of any kind.
        var seen: ReleaseCatalogue?
        var changedAt: UInt64 = 0
        var opened: [String: Release] = [:]
        /// By release; under the empty name, why the catalogue cannot be read.
        var problems: [String: String] = [:]
        var isConfirming: Bool = false
        /// When the first of an unbroken series of linearizable reads began, none of which has succeeded.
        var tryingSince: ContinuousClock.Instant?
    }

    private static let interval: Duration = .seconds(1)
    /// How long requests wait for a confirmation before they take the last release, and for a release's file.
    private static let patience: Duration = .seconds(2)
    private static let waitMax: Duration = .seconds(8)
    /// Between two attempts to open a release.
    private static let retryInterval: Duration = .seconds(10)

    private let records: ReleaseRecords
    private let files: ReleaseFiles
    private let logger: Logger
    private let state = Mutex(State())
    private let progress = ChangeSignal()

    package init(_ records: ReleaseRecords, directory: String, logger: Logger) {
        (self.records, files, self.logger) = (records, ReleaseFiles(directory: directory), logger)
    }

    package var latest: Release? {
        state.withLock { state in state.seen?.current.flatMap { state.opened[$0] } }
    }

    package var changedAt: UInt64 { state.withLock(\.changedAt) }

    package var leased: Release?? {
        guard records.exists else { return .some(nil) }
        let now: ContinuousClock.Instant = .now
        let (release, age): (Release??, Duration) = state.withLock { state in
            guard let (catalogue, time) = state.confirmed, catalogue.next == nil,
                now - time < ReleaseCatalogue.lease
            else { return (nil, .zero) }
            guard let id = catalogue.current else { return (.some(nil), now - time) }
            return (state.opened[id].map { .some($0) }, now - time)
        }
        if age > ReleaseCatalogue.lease / 2 { confirm() }
        return release
    }

    package func current() async throws(FHIRFailure) -> Release? {
        if let release = leased { return release }
        let start: ContinuousClock.Instant = .now
        while true {
            let count: UInt64 = progress.count
            let known: State = state.withLock(\.self)
            var catalogue: ReleaseCatalogue? = known.confirmed.flatMap {
                $0.at >= start ? $0.catalogue : nil
            }
            var problem: String?
            if catalogue == nil {
                confirm()
                if known.tryingSince.map({ .now - $0 > Self.patience }) == true {
                    (catalogue, problem) = (known.seen, known.problems[""])
                }
            }
            if let catalogue {
                guard let id = catalogue.current else { return nil }
                if let release = known.opened[id] { return release }
                problem = known.problems[id] ?? problem
            }
            guard problem == nil, .now - start < Self.waitMax, !Task.isCancelled else {
                throw FHIRFailure(
                    .unavailable(
                        reason: problem ?? "this member is still loading the terminology release"))
            }
            await progress.wait(after: count, until: .now + .milliseconds(100))
        }
    }

    private func confirm() {
        let start: ContinuousClock.Instant = .now
        let begins: Bool = state.withLock {
            $0.tryingSince = $0.tryingSince ?? start
            return !exchange(&$0.isConfirming, with: true)
        }
        guard begins else { return }
        Task.detached { [self] in
            let catalogue: ReleaseCatalogue? = await read(linearizable: true)
            if catalogue == nil { try? await Task.sleep(for: .milliseconds(100)) }
            state.withLock {
                $0.isConfirming = false
                if let catalogue { ($0.confirmed, $0.tryingSince) = ((catalogue, start), nil) }
            }
            progress.notify()
        }
    }

    /// nil after it has noted the problem.
    private func read(linearizable: Bool) async -> ReleaseCatalogue? {
        do {
            let (stored, time): (Bytes, UInt64) = try await records.record(
                ReleaseCatalogue.key, linearizable: linearizable)
            // A replica that lags must not make this member close a release. Only a restore really goes back.
            if !linearizable, time < state.withLock(\.changedAt) {
                return await read(linearizable: true)
            }
            let catalogue: ReleaseCatalogue =
                stored.isEmpty ? ReleaseCatalogue() : try ReleaseCatalogue(decoding: stored)
            state.withLock {
                ($0.seen, $0.problems[""], $0.changedAt) = (catalogue, nil, time)
            }
            return catalogue
        } catch {
            state.withLock {
                $0.problems[""] =
                    "keyspace \(ReleaseCatalogue.keyspace) cannot be read: \(Self.text(of: error))"
            }
            return nil
        }
    }

    private static func text(of error: any Error) -> String {
        (error as? NodeError).map { EtcdError($0).message } ?? (error as? EtcdError)?.message
            ?? ErrorText.describe(error)
    }

    /// Until the task is cancelled.
    package func run() async {
        var changes = ChangeFollower(records.store.changes, atMostEvery: Self.interval / 5)
        var failedAt: [String: ContinuousClock.Instant] = [:]
        var (kept, published): ([ReleaseCatalogue.Entry]?, String?) = (nil, nil)
        repeat {
            if state.withLock({ $0.tryingSince != nil }) { confirm() }
            guard let catalogue = await read(linearizable: false) else { continue }
            if kept != catalogue.releases {
                state.withLock { state in
                    state.opened = state.opened.filter { catalogue[$0.key] != nil }
                    state.problems = state.problems.filter { catalogue[$0.key] != nil }
                }
                do { try files.removeAll(but: catalogue.releases) } catch {
                    logger.warning(
                        "failed to delete a terminology release's file",
                        metadata: ["cause": "\(error)"])
                }
                kept = catalogue.releases
            }
            for entry in catalogue.releases.sorted(by: { first, _ in first.id == catalogue.current }
            )
            where state.withLock({ $0.opened[entry.id] == nil })
                && failedAt[entry.id].map({ .now - $0 > Self.retryInterval }) != false
            {
                failedAt[entry.id] = await open(entry) ? nil : .now
            }
            if records.exists, case let report = report, report != published, await publish(report)
            {
                published = report
            }
        } while await changes.next(isPending: false, fallback: records.exists ? Self.interval : nil)
    }

    private func open(_ entry: ReleaseCatalogue.Entry) async -> Bool {
        defer { progress.notify() }
        do {
            let release: Release = try await files.open(entry, from: records)
            state.withLock { ($0.opened[entry.id], $0.problems[entry.id]) = (release, nil) }
            return true
        } catch {
            let problem: String =
                "the terminology release \(entry.id) cannot be opened: \(Self.text(of: error))"
            if state.withLock({ $0.problems.updateValue(problem, forKey: entry.id) }) != problem {
                logger.error(
                    "failed to open a terminology release; retrying",
                    metadata: ["cause": "\(problem)"])
            }
            return false
        }
    }

    /// The value of this member's record in keyspace `system`.
    private var report: String {
        state.withLock { state in
            ([state.opened.keys.sorted().joined(separator: " ")] + state.problems.values.sorted())
                .joined(separator: "\n")
        }
    }

    private func publish(_ report: String) async -> Bool {
        guard records.store.clusterLevel >= .six else { return false }
        let put = PutRequest(
            key: Bytes("\(ReleaseCatalogue.memberPrefix)\(records.store.member)".utf8),
            value: Bytes(report.utf8))
        let context = RequestContext(
            HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .system)
        return (try? await records.store.submit(.operation(.put(put)), context).get().result.get())
            != nil
    }

    package func metrics() -> String {
        let known: State = state.withLock(\.self)
        let id: String? = known.seen?.current
        return MetricLine.text([
            MetricLine(
                name: "spine_terminology_release",
                help: "1 if this member has the terminology release in use open, and otherwise 0.",
                type: "gauge",
                samples: id.map { [("release=\"\($0)\"", known.opened[$0] == nil ? "0" : "1")] }
                    ?? []),
            .gauge(
                "spine_terminology_problems",
                "Terminology releases or catalogues that this member cannot read.",
                known.problems.count),
        ])
    }
}
