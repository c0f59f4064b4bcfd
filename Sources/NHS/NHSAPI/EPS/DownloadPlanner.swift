import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel

/// Chooses the prescriptions of one round of a nominated download.
///
/// It defers each one that it cannot release, so that later downloads do not read it. A failure or suspension can end
/// without a change of the Task, so each download also checks one page of each again, in rotation.
struct DownloadPlanner {
    /// Of one round: the page that it checks again, and as many new ones. The others are reported next.
    private static let failuresMax = 2 * PharmacyQueue.pageCount

    private struct Queued: Sendable {
        var id: PrescriptionID
        var version: Revision
        var read: Result<PrescriptionRead, ServiceError>
        /// Of the validity of a damaged Task, if it still states one.
        var end: Int64?
    }

    private enum Verdict {
        case ready
        case failed([JSONValue])
        case deferred(PharmacyQueue.Reason, Int64)
    }

    private let download: NominatedDownload
    private let receipt: Receipt
    private var store: ResourceStore { download.store }
    private var pharmacy: String { download.call.message.organisation }

    private var plan = DownloadPlan(time: 0)
    private var wanted = 0
    private var seen: Set<Bytes> = []
    /// By the Task's key, the entries for `failedPrescriptions`.
    private var reports: [Bytes: [JSONValue]] = [:]

    init(_ download: NominatedDownload, _ receipt: Receipt) {
        (self.download, self.receipt) = (download, receipt)
    }

    mutating func makePlan(count: Int, withRechecks: Bool) async throws -> DownloadPlan {
        try await NominationFollower(store: store).collect(for: pharmacy)
        (plan, wanted, seen) = (DownloadPlan(time: store.milliseconds), count, [])
        var (excluded, rechecks) = ([Bytes](), withRechecks)
        while plan.candidates.count < wanted {
            let pages = try await store.queue(
                of: pharmacy, at: plan.time,
                excluding: excluded + plan.candidates.map { StoredPrescription.key($0.id) },
                withRechecks: rechecks)
            let urgent = pages[.urgent] ?? []
            // More urgent ones may follow a full page.
            let routine = urgent.count < PharmacyQueue.pageCount ? pages[nil] ?? [] : []
            let ready = urgent + routine
            // These have changed meanwhile, or the index could not defer them.
            excluded += ready.map(\.key).filter(seen.contains)
            var deferrals: [PharmacyQueue.Entry] = []
            for page in [urgent, pages[.failed] ?? [], pages[.suspended] ?? [], routine] {
                deferrals += try await examine(page)
            }
            try await store.deferEntries(deferrals, of: pharmacy)
            if ready.count < PharmacyQueue.pageCount { break }
            rechecks = false
        }
        return plan
    }

    /// The entries for the failures of a plan, which another attempt may have made.
    func failures(of agreed: DownloadPlan) async throws -> [(PrescriptionID, [JSONValue])] {
        var known = reports
        let others = agreed.failed.map(StoredPrescription.key).filter { known[$0] == nil }
        for (key, queued) in try await read(others) {
            if case .failed(let report) = try verdict(on: queued, at: agreed.time) {
                known[key] = report
            }
        }
        return agreed.failed.compactMap { id in known[StoredPrescription.key(id)].map { (id, $0) } }
    }

    /// Adds to the plan, and returns the entries to defer.
    private mutating func examine(_ page: [PharmacyQueue.Entry]) async throws -> [PharmacyQueue
        .Entry]
    {
        guard plan.candidates.count < wanted else { return [] }
        let new = page.filter { seen.insert($0.key).inserted }
        let found = try await read(new.map(\.key))
        var (deferrals, refused): ([PharmacyQueue.Entry], [PrescriptionID]) = ([], [])
        for entry in new where plan.candidates.count < wanted {
            // Anyone with SMART scopes can put the queue's identifier on a Task of their own.
            var next = PharmacyQueue.Entry(
                key: entry.key, reason: .expired, time: 0, revision: entry.revision)
            if let queued = found[entry.key] {
                next.revision = queued.version
                switch try verdict(on: queued, at: plan.time) {
                case .ready:
                    plan.candidates.append((queued.id, "\(queued.version)"))
                    continue
                case .deferred(let reason, let time): (next.reason, next.time) = (reason, time)
                case .failed(let report):
                    next.reason = .failed
                    if entry.reason != .failed { refused.append(queued.id) }
                    guard plan.failed.count < Self.failuresMax else { break }
                    plan.failed.append(queued.id)
                    (reports[entry.key], next.time) = (report, plan.time)
                }
            }
            // Less than a page needs no rotation.
            if next.reason != entry.reason || page.count == PharmacyQueue.pageCount {
                deferrals.append(next)
            }
        }
        await store.listRefused(refused)
        return deferrals
    }

    private func read(_ keys: [Bytes]) async throws -> [Bytes: Queued] {
        guard !keys.isEmpty else { return [:] }
        return try await store.read { view in
            var found: [Bytes: Queued] = [:]
            for key in keys {
                guard let id = StoredPrescription.id(of: key),
                    let version = try view.version(of: key)
                else { continue }
                let damage: ServiceError
                do {
                    let read = try PrescriptionRead(id, for: nil, in: view)
                    found[key] = Queued(id: id, version: version, read: .success(read))
                    continue
                } catch let error as ServiceError {
                    damage = error
                } catch let error as SearchError where error.kind == .damaged {
                    damage = ServiceError(.internalError, FHIRFailure(wrapping: error).diagnostics)
                }
                found[key] = Queued(
                    id: id, version: version, read: .failure(damage),
                    end: try StoredPrescription.end(ofDamaged: key, in: view))
            }
            return found
        }
    }

    private func verdict(on queued: Queued, at time: Int64) throws -> Verdict {
        if let end = queued.end, end <= time { return .deferred(.expired, end) }
        do {
            let read = try queued.read.get()
            guard let stored = read.stored else { return suspended(.held, at: time) }
            var prescription = stored.prescription
            let end: Int64 =
                prescription.isAwaited(by: pharmacy) ? prescription.validity.upperBound : 0
            guard time < end else { return .deferred(.expired, end) }
            if let order = read.order {
                prescription = order.scheduling(prescription, zone: store.zone)
            }
            let due = prescription.downloadableFrom
            guard due <= time else { return .deferred(.early, due) }
            if let cause = Prescription.Suspension(read.identity) {
                return suspended(cause, at: time)
            }
            guard let order = read.order else { throw StoredPrescription.orderMissing(queued.id) }
            // The download moves it to the patient's new pharmacy.
            if prescription.renominated(for: read.identity, at: time) != nil { return .ready }
            let next = try download.released(stored, order, read, receipt, at: time).prescription
            return try store.checkSignature(of: order, next, read.patient, download.call.settings)
                .failure.map(Verdict.failed) ?? .ready
        } catch let error as ServiceError where error.status != 503 {
            return .failed(download.report(error, of: queued.id, try? queued.read.get()))
        }
    }

    private func suspended(_ cause: Prescription.Suspension, at time: Int64) -> Verdict {
        if cause == .held { store.warn(HoldScreen.notice) }
        return .deferred(.suspended, time)
    }
}
