import Primitives
import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import RecordModel
import ResourceLimits
import Synchronization

/// One FHIR base for one caller: read, search and transact, without HTTP (decision 0050).
///
/// Every API reaches resources through it. It confines the caller to its scopes, applies the record policy, and hides
/// how the base is partitioned. The invariants of writes are stated at `Commit`, those of pages at `SearchPager`, and
/// those of a base's division in `Database+Routing.swift` and at `PartitionLayout`.
package struct Database: Sendable {
    /// A request copies its database many times, and the settings hold many references.
    private final class Base: Sendable {
        let records: any RecordService
        let settings: DatabaseSettings
        let newID: @Sendable () -> String
        let services: BaseServices
        let moment: SharedMoment?
        let memberBases = Mutex<(origins: [String], former: String?, urls: [String])>(([], nil, []))
        let called = Mutex<Called?>(nil)

        init(
            _ records: any RecordService, _ settings: DatabaseSettings,
            _ newID: @escaping @Sendable () -> String, moment: SharedMoment? = nil
        ) {
            self.moment = moment
            (self.records, self.settings, self.newID) = (records, settings, newID)
            services = settings.services
        }
    }

    /// The other base that was called last.
    private struct Called: Sendable {
        /// It identifies the replica.
        weak var derived: DerivedValues?
        let db: Database
    }

    /// Whom the database acts for.
    private final class Principal: Sendable {
        private static let servers: [Principal] = ServerWork.allCases.map {
            Principal(.server($0), nil)
        }

        let access: FHIRAccess
        let audit: RequestAudit?

        private init(_ access: FHIRAccess, _ audit: RequestAudit?) {
            (self.access, self.audit) = (access, audit)
        }

        static func of(_ access: FHIRAccess, _ audit: RequestAudit?) -> Principal {
            guard let work = access.work, access.actor == nil, audit == nil else {
                return Principal(access, audit)
            }
            return servers[work.rawValue]
        }
    }

    /// Most requests validate nothing, so the budgets are made when they are first needed.
    private final class Budgets: Sendable {
        let made = Mutex<(all: ValidationBudget, implied: ValidationBudget)?>(nil)
    }

    private var base: Base
    private var principal: Principal
    private var budgets: Budgets?
    var holdMode = HoldMode.enforced
    /// Set within a `WitnessedCall`.
    var witnessedIndex: Int?
    /// Its views read a partition that has no majority through `IdentityWitness`.
    var usesWitness = false

    package init(
        records: any RecordService, settings: DatabaseSettings, for access: FHIRAccess,
        newID: @escaping @Sendable () -> String = randomResourceID
    ) {
        (base, principal) = (Base(records, settings, newID), .of(access, nil))
    }

    package var settings: DatabaseSettings { _read { yield base.settings } }
    package var access: FHIRAccess { _read { yield principal.access } }
    /// nil unless a gatekeeper has admitted the request.
    package var audit: RequestAudit? { principal.audit }
    package var limits: FHIRLimits { _read { yield base.settings.limits } }
    // Another module would copy all of `settings` to read one of these.
    package var mount: String { base.settings.mount }
    package var configuredURL: String? { base.settings.baseURL }
    package var gatekeeper: (any FHIRGatekeeper)? { base.settings.gatekeeper }
    package var bases: (any FHIRBaseDirectory)? { base.settings.bases }
    package var zone: LocalZone { base.settings.zone }
    package var releases: (any ReleaseSource)? { base.settings.releases }
    package var isPartitioned: Bool { !hasWholeViews }
    package var hasRemoteRegistry: Bool { base.services.remoteRegistry != nil }

    package var clusterLevel: ClusterLevel { base.records.status.clusterLevel }
    package var newID: @Sendable () -> String { base.newID }

    /// The replica that the database was made with: a plain base's only partition, or the one of a background task.
    package var replica: Partition {
        Partition(
            db: self, number: settings.partition ?? PartitionLayout.first, records: base.records,
            caches: settings.caches)
    }

    package func acting(for access: FHIRAccess, audit: RequestAudit? = nil) -> Database {
        var other = self
        other.principal = .of(access, audit)
        return other
    }

    /// Another base that this member serves, for a call without access control.
    func calling(_ other: FHIRBase) -> Database {
        let derived: DerivedValues = other.derived
        let known: Database? = base.called.withLock { $0?.derived === derived ? $0?.db : nil }
        if let known { return known }
        let made = Database(
            records: other.directRecords, settings: settings.of(other, isCalled: true),
            for: .server(.patientLookup))
        // A move changes the services of a partitioned base.
        if other.partitioned == nil {
            base.called.withLock { $0 = Called(derived: derived, db: made) }
        }
        return made
    }

    /// Set while `readTogether` runs in a partitioned base.
    var sharedMoment: SharedMoment? { base.moment }

    /// For one run of `readTogether`, which has validation budgets of its own.
    func reading(_ records: any RecordService, at moment: SharedMoment?) -> Database {
        var other: Database = budgets == nil ? self : withValidationBudgets
        other.base = Base(records, base.settings, base.newID, moment: moment)
        return other
    }

    /// For one request, all of whose work shares the budgets.
    package var withValidationBudgets: Database {
        var other = self
        other.budgets = Budgets()
        return other
    }

    mutating func dropValidationBudgets() { budgets = nil }

    /// nil for background work.
    package var validationBudget: ValidationBudget? { validationBudgets?.all }
    /// For the checks that only warn.
    package var impliedRulesBudget: ValidationBudget? { validationBudgets?.implied }

    private var validationBudgets: (all: ValidationBudget, implied: ValidationBudget)? {
        let limit: Int = limits.validationStepsMax
        return budgets?.made.withLock { made in
            made = made ?? (ValidationBudget(limit: limit), ValidationBudget(limit: limit))
            return made
        }
    }

    package var services: BaseServices { base.services }

    /// This base's URL at each member with the former base's, and the former base.
    var otherNames: (urls: [String], former: FormerBase?) {
        let (origins, former) = (base.settings.memberOrigins.all, base.settings.formerBase)
        let urls: [String] = base.memberBases.withLock { known in
            if known.origins != origins || known.former != former?.name {
                let names: [String] = [base.settings.mount] + (former.map { [$0.name] } ?? [])
                known = (
                    origins, former?.name, origins.flatMap { url in names.map { "\(url)/\($0)" } }
                )
            }
            return known.urls
        }
        return (urls, former)
    }

    /// For the server's own lookups, which are neither confined nor audited.
    func asServer(_ work: ServerWork) -> Database {
        acting(for: .server(work)).relaxingHolds(to: .unscreened)
    }

    /// For a view that shows the resources on which the caller has the permissions.
    func audience(for permissions: SMARTPermissions) -> ViewPolicy.Audience {
        if let work = access.work { return .server(work) }
        let seesAll: Bool = access.grant.allowsAll(permissions, of: nil)
        return .caller(
            seesAll ? nil : access.confinement(permissions, base: configuredURL), policy?.screen)
    }

    /// Until when a search may go on that begins now.
    var searchEnd: ContinuousClock.Instant { .now + .seconds(limits.searchSecondsMax) }

    /// Whether the caller lacks one of the permissions on some resources of the type.
    package func isConfined(_ permissions: SMARTPermissions, _ type: String) -> Bool {
        !access.grant.allowsAll(permissions, of: type)
    }

    /// Runs `body` on the resources at one revision. It may be run several times, and the earlier runs may see too little.
    ///
    /// - Parameters:
    ///   - permissions: the view shows only the resources on which the caller has these.
    ///   - isOptimistic: as in `ViewOptions`, like `isBrief`.
    package func withView<Value: Sendable>(
        base: String = "", linearizable: Bool = true, for permissions: SMARTPermissions = .search,
        hints: ReadHints = ReadHints(), isOptimistic: Bool = false, isBrief: Bool = false,
        _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> Value {
        try await ViewRunner(self).run(
            ViewOptions(
                base: base, isLinearizable: linearizable, permissions: permissions, hints: hints,
                isBrief: isBrief, isOptimistic: isOptimistic),
            body
        ).value
    }

    /// `withView` for a body that normally reads few rows, and keeps its own result.
    package func withBriefView(
        base: String, linearizable: Bool, hints: ReadHints,
        _ body: @escaping @Sendable (SearchView) throws -> Void
    ) async throws(FHIRFailure) {
        _ = try await ViewRunner(self).runUntilComplete(
            ViewOptions(
                base: base, isLinearizable: linearizable, hints: hints, isBrief: true,
                isOptimistic: true)
        ) { view in
            try body(view)
            return 0
        }
    }

    /// One page of a search, whose resources are noted for the audit log.
    package func search(_ asked: SearchsetRequest) async throws(FHIRFailure) -> SearchsetPage {
        let page: SearchsetPage = try await Searcher(db: self).page(asked)
        guard let audit else { return page }
        await EventLoopExecutor.leave(toParse: page.matches.lazy.map { $0.record }) {
            for resource in page.matches { audit.noteRead(resource) }
            for resource in page.added.included { audit.noteRead(resource) }
        }
        return page
    }

    /// The conflict loop. It repeats an attempt, which reads and then commits, until that returns a value.
    ///
    /// Random pauses make concurrent writers of one resource take turns, instead of all failing but one in each round.
    ///
    /// - Parameter retries: nil for `conflictRetriesMax`.
    /// - Throws: `conflicting` when the retries are used up.
    @_semantics("optimize.sil.specialize.generic.never")
    package func transact<Value>(retries: Int? = nil, _ attempt: () async throws -> Value?)
        async throws(FHIRFailure) -> Value
    {
        if let queue = settings.partitioned?.criteria, CriteriaQueue.Ticket.current == nil {
            do {
                return try await queue.withTicket { try await transact(retries: retries, attempt) }
            } catch { throw FHIRFailure(wrapping: error) }
        }
        let retries = retries ?? limits.conflictRetriesMax
        for number in 0...retries {
            // The first retry follows at once.
            let pause: Duration = Backoff(from: .milliseconds(1), to: .milliseconds(200)).pause(
                afterFailures: number - 1)
            if pause > .zero { try? await Task.sleep(for: pause * .random(in: 0...1.0)) }
            do {
                let value: Value? =
                    number == 0
                    ? try await rechecking(attempt)
                    : try await MemoryCharge.scoped { try await rechecking(attempt) }
                if let value { return value }
            } catch {
                throw FHIRFailure(wrapping: error)
            }
        }
        throw .contended(attempts: retries + 1)
    }

    /// Checks the writes, and applies them with their index terms atomically if their conditions hold.
    package func commit(
        _ writes: WriteSet, base: String, wantsWarnings: Bool = false,
        subscriptions: SubscriptionRules
    ) async throws(FHIRFailure) -> Committed {
        try await rechecking {
            try await Commit(
                db: self, base: base, wantsWarnings: wantsWarnings, subscriptions: subscriptions
            ).run(writes)
        }
    }
}
