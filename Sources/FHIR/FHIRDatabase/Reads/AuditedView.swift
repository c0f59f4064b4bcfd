import AccessModel
import FHIRCore
import FHIRProfiles
import FHIRSearch
import FHIRTerminology
import JSON
import Primitives
import RecordModel

/// One state of the base, as a handler reads it. Each resource that it returns or names is noted for the audit log.
package struct AuditedView {
    fileprivate let view: SearchView
    fileprivate let db: Database

    /// The resource that an operation names.
    package func instance(_ type: String, _ id: String, version: String?) throws -> Resource {
        let resource: Resource = try db.instance(type, id, version: version, in: view)
        db.audit?.noteRead(resource)
        return resource
    }

    /// - Parameter composition: from `instance`.
    /// - Throws: if the target of one of its literal references is missing or hidden.
    package func document(of composition: Resource) throws -> DocumentContents {
        let contents = try DocumentContents(of: composition, in: view)
        if let missing = contents.unresolved.first {
            throw FHIRFailure(
                .brokenRule, .incomplete,
                "The document would be incomplete: \(missing) is not on this server, or you may not read it"
            )
        }
        for resource in contents.resources.dropFirst() { db.audit?.noteRead(resource) }
        return contents
    }

    /// The first `count` candidates, and the number of all.
    package func candidates(of match: PatientMatch, onlyCertain: Bool, count: Int) throws -> (
        first: [PatientMatch.Candidate], total: Int
    ) {
        let candidates: [PatientMatch.Candidate] = try match.candidates(in: view)
        // The total, and the absence of a certain match, tell of candidates that are not returned.
        var clues = PatientClues()
        for candidate in candidates.prefix(db.limits.auditedCountPatientsMax) {
            clues.add(candidate.patient.tree, key: candidate.patient.record.key)
        }
        db.audit?.note(clues, isWrite: false)
        let found = candidates.filter { !onlyCertain || $0.grade == .certain }
        for candidate in found.prefix(count) { db.audit?.noteRead(candidate.patient) }
        return (Array(found.prefix(count)), found.count)
    }

    /// Another resource within the scopes that refers to this one, as a message may name it.
    package func referrer(of key: Bytes) throws -> String? {
        try view.referrers(of: key, limit: 2).first { $0.key != key }.map {
            try db.name(of: $0.key, in: view) ?? "Another resource"
        }
    }

    /// The person whom a Reference names, after all merges. The caller needs the scopes for all Patients.
    package func currentPatient(of reference: JSONValue) throws -> CurrentPatient? {
        let found: CurrentPatient? = try view.patientRecords.currentPatient(of: reference)
        switch found {
        case .number(let name)?, .id(let name)?: db.audit?.note(patients: [name])
        case nil: break
        }
        return found
    }

    /// Whether a recovery hold has kept a resource from the caller.
    package var hasWithheld: Bool { view.holdReads?.hasWithheld == true }

    // MARK: Results that are about no patient

    package func labels(_ code: String, of types: [String]) throws -> Set<[String]> {
        try view.labels(code, of: types)
    }

    package func terminology() throws -> Terminology { try Validation(db).meteredTerminology(view) }

    /// The result of `memberOf()` for each string, Coding or CodeableConcept; nil if it rests on a code that cannot be judged.
    package func areMembers(_ values: [JSONValue], of valueSet: String) throws -> [Bool?] {
        let definitions = Definitions(db)
        var matcher: CodeMatcher?
        return try values.map { value in
            if let code = value.string {
                let found: Membership = try definitions.terminology(view).contains(
                    system: nil, code: code, valueSet: valueSet)
                if case .unknown(let reason) = found {
                    throw TerminologyError(.notSupported, reason)
                }
                return found == .member
            }
            matcher = try matcher ?? definitions.matcher(for: .valueSet(valueSet), in: view)
            var result: Bool? = false
            for coding in value["coding"]?.array ?? [value] {
                guard let system = coding["system"]?.string, let code = coding["code"]?.string
                else { continue }
                switch try matcher?.judge(system: system, code: code) {
                case .member, .doubtful(true, _): return true
                case .doubtful: result = nil
                case .notMember, nil: break
                }
            }
            return result
        }
    }

    package func profileValidator() throws -> ProfileValidator {
        try Definitions(db).profileValidator(view)
    }
    package func rules() throws -> BaseRules { try Definitions(db).rules(view) }
    package func customParameters() throws -> [Parameter] { try view.customParameters() }
    package func parameterFaults() throws -> [String] { try view.parameterFaults() }
    package func unindexedParameters() throws -> UnindexedParameters {
        try view.unindexedParameters()
    }
}

extension Database {
    /// `withView` for a handler.
    package func withAuditedView<Value: Sendable>(
        base: String = "", linearizable: Bool = true, for permissions: SMARTPermissions = .search,
        _ body: @escaping @Sendable (AuditedView) throws -> Value
    ) async throws(FHIRFailure) -> Value {
        try await withView(base: base, linearizable: linearizable, for: permissions) {
            try body(AuditedView(view: $0, db: self))
        }
    }

    /// `withAuditedView` that first runs on the request's event loop, so `body` must bound its own work.
    package func withBriefAuditedView<Value: Sendable>(
        base: String, _ body: @escaping @Sendable (AuditedView) throws -> Value
    ) async throws(FHIRFailure) -> Value {
        try await ViewRunner(self).run(
            ViewOptions(base: base, permissions: .read, isBrief: true, isOptimistic: true)
        ) {
            try body(AuditedView(view: $0, db: self))
        }.value
    }

    /// The `Type/id` for a message, which is audited as a read; nil if the resource is hidden from the caller.
    func name(of key: Bytes, in view: SearchView) throws -> String? {
        guard let shown = try view.resource(key) else { return nil }
        audit?.noteRead(shown)
        return String(decoding: key, as: UTF8.self)
    }

    /// Whether a restriction applies to a Patient, whatever the caller may see.
    package func isRestricted(patient id: String) async throws(FHIRFailure) -> Bool {
        try await acting(for: .server(.patientLookup)).withView {
            try $0.patientRecords.restriction(ids: [id], numbers: []) != .unrestricted
        }
    }
}
