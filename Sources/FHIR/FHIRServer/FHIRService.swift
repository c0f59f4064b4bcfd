import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// The FHIR interactions, as thin handlers over a `Database`. Each is a file of its own.
struct FHIRService: Sendable {
    var db: Database
    /// A request copies its service many times, and the settings hold dozens of references.
    private let shared: SharedSettings

    fileprivate final class SharedSettings: Sendable {
        let settings: FHIRServerSettings
        let facades: [MountedFacade]

        init(_ settings: FHIRServerSettings) {
            (self.settings, facades) = (settings, settings.facades.map(MountedFacade.init))
        }
    }

    /// A service behind one reference, which is cheap to copy.
    final class Stored: Sendable {
        let service: FHIRService
        /// The settings from which `serving` has derived it.
        fileprivate let source: SharedSettings?

        convenience init(_ service: FHIRService) { self.init(service, from: nil) }

        fileprivate init(_ service: FHIRService, from source: SharedSettings?) {
            (self.service, self.source) = (service, source)
        }
    }

    init(
        records: any RecordService, settings: FHIRServerSettings,
        newID: @escaping @Sendable () -> String
    ) {
        let access: FHIRAccess =
            settings.database.gatekeeper == nil ? .server(.noGatekeeper) : .nobody
        db = Database(records: records, settings: settings.database, for: access, newID: newID)
        shared = SharedSettings(settings)

    }

    var settings: FHIRServerSettings {
        _read { yield shared.settings }

    }

    /// The facade under whose mount the path is.
    func facade(of head: RequestHead) -> MountedFacade? {
        shared.facades.first { head.isUnder($0.mountBytes) }
    }

    /// The service of another base. The base keeps one for each owner until the settings change, because deriving it
    /// copies them all.
    func serving(_ base: FHIRBase, for owner: AnyObject) -> Stored {
        let key = ObjectIdentifier(owner)
        if let known = base.derived[key].map({ unsafeDowncast($0, to: Stored.self) }),
            known.source === shared
        {
            return known
        }
        let made = Stored(
            FHIRService(records: base.records, settings: settings.of(base), newID: db.newID),
            from: shared)
        base.derived[key] = made
        return made
    }

    var limits: FHIRLimits { db.limits }
    var access: FHIRAccess { db.access }
    var audit: RequestAudit? { db.audit }

    func perform(_ request: FHIRRequest) async throws(FHIRFailure) -> FHIRAnswer {
        audit?.noteRequest(request)
        try access.authorize(request)
        let ignored = try request.ignoredParameters()
        var answer = try await dispatch(request)
        answer.keepCharges()
        answer.warning = answer.warning ?? ignored.warning
        if let dropped = request.provenance?.warning {
            answer.warning = answer.warning.map { "\($0). \(dropped)" } ?? dropped
            if !answer.findings.isEmpty {
                answer.findings.append(
                    ValidationIssue(.warning, .processing, at: "Provenance", dropped))
            }
        }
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
            return try await read(type, id, version: version, request)
        case (.operation, _): return try await operation(request)
        default: throw request.route.methodFailure(request.method.rawValue)
        }
    }

    func commit(_ writes: WriteSet, _ request: FHIRRequest) async throws(FHIRFailure) -> Committed {
        var writes = writes
        writes.provenance = writes.provenance ?? request.provenance
        (writes.isFromClient, writes.uploaded) = (true, request.uploaded)
        writes.mergeOverride = request.mergeOverride
        var committed = try await db.commit(
            writes, base: request.base,
            wantsWarnings: request.prefer.returning == .operationOutcome,
            subscriptions: subscriptionRules)
        await db.addDirectoryWarnings(to: &committed)
        return committed
    }

    /// The response to a write of one resource, with the body that the client prefers.
    func written(
        _ status: Int, _ committed: Committed, _ request: FHIRRequest, number: Int = 0
    ) -> FHIRAnswer {
        let (applied, resource) = (committed.applied, committed.resources[number])
        let version = applied.revision(of: resource.key)
        var answer = FHIRAnswer(status: status)
        answer.version = version
        answer.lastModified = applied.timestamp
        answer.location = "\(resource.type)/\(resource.id)/_history/\(version)"
        answer.findings = committed.findings[number]
        let errors = answer.findings.count { $0.severity == .error }
        if errors > 0 {
            answer.warning = "Stored with \(errors) validation errors; $validate lists them"
        } else if answer.findings.contains(where: \.isAboutClaimedProfile) {
            answer.warning = "A profile in meta.profile was not checked; $validate gives the cause"
        } else if answer.findings.contains(where: \.isTolerated) {
            answer.warning = "Stored although it breaks a rule of R4; $validate names the rule"
        } else if answer.findings.contains(where: \.isAboutQuestionnaire) {
            answer.warning =
                "The answers were not checked against the Questionnaire; $validate gives the cause"
        }
        if resource.type == "Subscription", let text = caveat(onSubscription: resource.tree) {
            answer.findings.append(ValidationIssue(.warning, .processing, at: resource.type, text))
            answer.warning = answer.warning.map { "\(text). \($0)" } ?? text
        }
        // A bundle's entry shows the findings in place of the warning.
        if !answer.findings.isEmpty,
            let text = committed.warnings[resource.key] ?? committed.warning
        {
            answer.findings.append(ValidationIssue(.warning, .processing, at: resource.type, text))
        }
        if let text = committed.warnings[resource.key] ?? committed.warning {
            answer.warning = answer.warning.map { "\(text). \($0)" } ?? text
        }
        switch request.prefer.returning {
        case .minimal: break
        case .operationOutcome:
            let stored: JSONValue = [
                "severity": "information", "code": "informational",
                "diagnostics": .string("Stored as version \(version)"),
            ]
            answer.body = [
                "resourceType": "OperationOutcome",
                "issue": .array([stored] + answer.findings.asWarnings),
            ]
        case .representation, nil:
            var tree = resource.tree
            if resource.entry != nil {
                ReferenceResolver.fillOwnVersion(&tree, "\(version)")
            }
            answer.body = DocumentMarker.linking(
                KeptResource.rendered(tree, version: version, timestamp: applied.timestamp),
                terms: resource.terms)
            if let shape = try? ResultShape(request.query, types: [resource.type]) {
                answer.body = answer.body.map { shape.apply(to: $0) }
            }
        }
        return answer
    }

}
