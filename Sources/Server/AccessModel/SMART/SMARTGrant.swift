/// The FHIR access of one caller: the union of its scopes.
package struct SMARTGrant: Hashable, Sendable {
    /// Allows `$expunge`. No wildcard implies it.
    package static let expungeScope = "spine/expunge"
    /// Allows `AuditEvent/$log` for every patient. No wildcard implies it.
    package static let auditScope = "spine/audit"
    /// The scopes that a token with `patient/` scopes cannot have.
    package static let unconfinedScopes = [expungeScope, auditScope]

    /// Authentication is off.
    package static let unrestricted = SMARTGrant(
        scopes: [SMARTScope(everyType: .all)], patient: nil, mayExpunge: true, isUnrestricted: true)
    /// Allows only the public endpoints.
    package static let nothing = SMARTGrant(reads: false, writes: false, mayExpunge: false)

    /// It has `patient/` scopes only if there is a `patient`.
    package let scopes: [SMARTScope]
    /// The id of the Patient in context.
    package private(set) var patient: String?
    /// Until `identifyPatient`, `patient` is an NHS number, which is an id only in PDS.
    package var namesPatientByNumber = false
    package let mayExpunge: Bool
    /// Unlike a grant of all scopes, this one also reaches the export jobs of other callers.
    package let isUnrestricted: Bool
    package var services = ServiceGrant()
    package var readsAuditLog = false

    private init(scopes: [SMARTScope], patient: String?, mayExpunge: Bool, isUnrestricted: Bool) {
        self.scopes = scopes
        self.patient = patient
        self.mayExpunge = mayExpunge
        self.isUnrestricted = isUnrestricted
    }

    /// For all resource types: `system/*.rs`, `system/*.cud`, both or neither.
    package init(reads: Bool, writes: Bool, mayExpunge: Bool) {
        var permissions: SMARTPermissions = reads ? [.read, .search] : []
        if writes { permissions.formUnion([.create, .update, .delete]) }
        self.init(
            scopes: permissions.isEmpty ? [] : [SMARTScope(everyType: permissions)], patient: nil,
            mayExpunge: mayExpunge, isUnrestricted: false)
    }

    /// Unknown and malformed scopes grant nothing.
    ///
    /// - Parameter scope: scopes separated by spaces (RFC 6749 §3.3).
    package init(scope: String, patient: String?) {
        let words = scope.utf8.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
        var seen: Set<SMARTScope> = []
        let scopes = words.compactMap { SMARTScope($0) }.filter {
            ($0.context != .patient || patient != nil) && seen.insert($0).inserted
        }
        // Erasure cannot be confined to a compartment: old versions may belong to other patients.
        let isConfined = words.contains { $0.utf8.starts(with: "patient/".utf8) }
        self.init(
            scopes: scopes, patient: patient,
            mayExpunge: words.contains(Self.expungeScope) && !isConfined, isUnrestricted: false)
        services = ServiceGrant(names: words)
        readsAuditLog = words.contains(Self.auditScope) && !isConfined
    }

    /// A scope that names the type lets a patient's app read who has used the record. A wildcard does so only in a
    /// token with an NHS number, whose provider has identified the caller as that patient.
    package var readsOwnAuditLog: Bool {
        scopes.contains {
            $0.context == .patient && ($0.type.map { $0 == "AuditEvent" } ?? namesPatientByNumber)
                && $0.permissions.contains(.search)
                && $0.filters.isEmpty
        }
    }

    package mutating func identifyPatient(as id: String) {
        patient = id
    }

    /// The scopes that give one permission on some resources of a type.
    package func scopes(giving permission: SMARTPermissions, on type: String) -> [SMARTScope] {
        scopes.filter { $0.permissions.contains(permission) && ($0.type ?? type) == type }
    }

    /// Whether the permissions hold for every resource of a type.
    ///
    /// - Parameter type: nil for all types.
    package func allowsAll(_ permissions: SMARTPermissions, of type: String?) -> Bool {
        var held: SMARTPermissions = []
        for scope in scopes where scope.coversWholeType && (scope.type == nil || scope.type == type)
        {
            held.formUnion(scope.permissions)
        }
        return held.isSuperset(of: permissions)
    }
}
