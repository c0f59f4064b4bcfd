import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// The FHIR interactions over a record store, without HTTP. Each is a file of its own.
struct FHIRService: Sendable {
    var records: any RecordService
    /// A request copies its service many times, and the settings hold dozens of references.
    private var shared: SharedSettings
    var newID: @Sendable () -> String
    var access = FHIRAccess.unrestricted
    /// nil unless a gatekeeper has admitted the request.
    var audit: RequestAudit?
    /// Shared by all the work of one HTTP request; nil for background work.
    var validationBudget: ValidationBudget?
    /// For the checks that only warn. The entries of a batch share it.
    var impliedRulesBudget: ValidationBudget?
    var snapshot = PartitionSnapshot()

    private final class SharedSettings: Sendable {
        let settings: FHIRServerSettings

        init(_ settings: FHIRServerSettings) { self.settings = settings }
    }

    init(
        records: any RecordService, settings: FHIRServerSettings,
        newID: @escaping @Sendable () -> String
    ) {
        self.records = records
        shared = SharedSettings(settings)
        self.newID = newID
    }

    var settings: FHIRServerSettings {
        _read { yield shared.settings }
        set { shared = SharedSettings(newValue) }
    }

    /// The same base for no caller: without confinement, auditing and budgets.
    var anonymous: FHIRService {
        var service = self
        (service.access, service.audit, service.snapshot) = (
            .unrestricted, nil, PartitionSnapshot()
        )
        (service.validationBudget, service.impliedRulesBudget) = (nil, nil)
        return service
    }

    var limits: FHIRLimits { settings.limits }

    /// Until when a search may go on that begins now. Its client may have gone: the HTTP server does not tell.
    var searchEnd: ContinuousClock.Instant {
        ContinuousClock.now + .seconds(limits.searchSecondsMax)
    }

    func perform(_ request: FHIRRequest) async throws(FHIRFailure) -> FHIRAnswer {
        audit?.noteRequest(request)
        try access.authorize(request)
        let ignored = try request.ignoredParameters()
        var answer = try await dispatch(request)
        answer.warning = answer.warning ?? ignored.warning
        return answer
    }

    private func dispatch(_ request: FHIRRequest) async throws(FHIRFailure) -> FHIRAnswer {
        switch (request.route, request.method) {
        case (.metadata, .get): return try await capabilities(request)
        case (.smartConfiguration, .get): return try smartConfiguration()
        case (.base, .post): return try await bundle(request)
        case (.base, .get): return try await search(SearchScope(), request)
        case (.type(let type), .get): return try await search(SearchScope(type: type), request)
        case (.search(let scope), .post), (.compartment(let scope), .get):
            return try await search(scope, request)
        case (.type(let type), .post): return try await create(type, request)
        case (.type(let type), .put): return try await conditionalUpdate(type, request)
        case (.type(let type), .delete): return try await conditionalDelete(type, request)
        case (.type(let type), .patch), (.instance(let type, _), .patch):
            return try await patch(type, request)
        case (.instance(let type, let id), .get): return try await read(type, id, request)
        case (.instance(let type, let id), .put): return try await update(type, id, request)
        case (.instance(let type, let id), .delete): return try await delete(type, id, request)
        case (.history(let type, let id), .get): return try await history(type, id, request)
        case (.version(let type, let id, let version), .get):
            return try await versionRead(type, id, version, request)
        case (.operation, _): return try await operation(request)
        default: throw request.route.methodFailure(request.method.rawValue)
        }
    }

    // The store's errors as failures of the request.

    /// In a partitioned base, it writes to the first partition.
    func execute(_ txn: TxnRequest) async throws(FHIRFailure) -> AppliedTxn {
        if settings.partitioned != nil {
            return try await call(WriteCall(txn: txn), in: PartitionLayout.first)
        }
        do { return try await records.execute(txn) } catch { throw FHIRFailure(error) }
    }

    func record(_ key: Bytes, at revision: Revision? = nil) async throws(FHIRFailure) -> Record? {
        if let home = settings.partitioned?.layout.directory(of: key).partition {
            // Most keys are at their home, which saves two runs of a view.
            let reply = try await call(
                LookupCall(lookups: [.record(key)], revision: snapshot.revisions[home]), in: home
            ).replies[0]
            guard let holders = reply.elsewhere[""], !holders.isEmpty else {
                return reply.versions.first?.content
            }
            let calls = holders.map {
                ($0, LookupCall(lookups: [.record(key)], revision: snapshot.revisions[$0]))
            }
            return try await call(Dictionary(uniqueKeysWithValues: calls)).values.flatMap {
                $0.replies[0].versions
            }.first?.content
        }
        do { return try await records.record(key, at: revision) } catch { throw FHIRFailure(error) }
    }

    func lastVersion(of key: Bytes, before: Revision? = nil) async throws(FHIRFailure)
        -> RecordVersion?
    {
        if settings.partitioned != nil {
            return try await withView { try $0.lastVersion(of: key, before: before) }
        }
        do {
            return try await records.history(of: key, limit: 1, before: before).first
        } catch {
            throw FHIRFailure(error)
        }
    }

    func query(_ query: RecordQuery) async throws(FHIRFailure) -> QueryResult {
        do { return try await records.query(query) } catch { throw FHIRFailure(error) }
    }

    /// The response to a write of one resource, with the body that the client prefers.
    func written(
        _ status: Int, _ committed: Committed, _ request: FHIRRequest, number: Int = 0
    ) -> FHIRAnswer {
        let (applied, resource) = (committed.applied, committed.resources[number])
        var answer = FHIRAnswer(status: status)
        answer.version = applied.revision
        answer.lastModified = applied.timestamp
        answer.location = "\(resource.type)/\(resource.id)/_history/\(applied.revision)"
        answer.findings = committed.findings[number]
        let errors = answer.findings.count { $0.severity == .error }
        if errors > 0 {
            answer.warning = "Stored with \(errors) validation errors; $validate lists them"
        } else if answer.findings.contains(where: \.isAboutClaimedProfile) {
            answer.warning = "A profile in meta.profile was not checked; $validate gives the cause"
        } else if answer.findings.contains(where: \.isTolerated) {
            answer.warning = "Stored although it breaks a rule of R4; $validate names the rule"
        }
        answer.warning = committed.warning ?? answer.warning
        switch request.prefer.returning {
        case .minimal: break
        case .operationOutcome:
            let stored: JSONValue = [
                "severity": "information", "code": "informational",
                "diagnostics": .string("Stored as version \(applied.revision)"),
            ]
            answer.body = [
                "resourceType": "OperationOutcome",
                "issue": .array([stored] + answer.findings.asWarnings),
            ]
        case .representation, nil:
            var tree = resource.tree
            if resource.entry != nil {
                ReferenceResolver.fillOwnVersion(&tree, "\(applied.revision)")
            }
            answer.body = KeptResource.rendered(
                tree, version: applied.revision, timestamp: applied.timestamp)
            if let shape = try? ResultShape(request.query, types: [resource.type]) {
                answer.body = answer.body.map { shape.apply(to: $0) }
            }
        }
        return answer
    }

    func conflict() -> FHIRFailure {
        FHIRFailure(
            409, .conflict,
            "The write was not applied: concurrent writes changed the resources that it depends on "
                + "\(limits.conflictRetriesMax + 1) times in a row. Try again")
    }
}
