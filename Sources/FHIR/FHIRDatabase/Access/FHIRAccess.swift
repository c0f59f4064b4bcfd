import AccessModel
import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// The caller for which a `Database` works, and the resources that its scopes cover.
package struct FHIRAccess: Sendable {
    /// Has no scopes. A request has it until the gatekeeper has admitted it.
    package static let nobody = FHIRAccess(grant: .nothing, actor: nil)

    package let grant: SMARTGrant
    package let actor: String?
    package var policy = RecordPolicy.Caller()
    /// For one of the cluster's users, so that a denial can name the permission.
    var keyspace: String?
    /// nil for a caller.
    private(set) var work: ServerWork?

    package init(grant: SMARTGrant, actor: String?) { (self.grant, self.actor) = (grant, actor) }

    /// The server itself, which neither scopes nor the record policy restrict.
    ///
    /// - Parameter actor: the author of its writes.
    package static func server(_ work: ServerWork, actor: String? = nil) -> FHIRAccess {
        var access = FHIRAccess(grant: .unrestricted, actor: actor)
        access.work = work
        return access
    }

    /// Identifies the creator of an export job or a Subscription. It includes the patient, because one client acts for
    /// many. A patient's id has no spaces.
    package var owner: String { "\(grant.patient ?? "") \(actor ?? "")" }

    package func require(_ requirement: AccessRequirement) throws(FHIRFailure) {
        do { try requireScopes(requirement) } catch {
            guard let keyspace, requirement != .auditLog, requirement != .expunge else {
                throw error
            }
            var kind = "read"
            switch requirement {
            case .some(let needed, _), .all(let needed, _):
                if !grant.allowsAll(needed.subtracting([.read, .search]), of: nil) {
                    kind = "write"
                }
            default: break
            }
            throw .insufficientScope(
                "The user needs \(kind) permission on all keys of keyspace \(keyspace)")
        }
    }

    private func requireScopes(_ requirement: AccessRequirement) throws(FHIRFailure) {
        switch requirement {
        case .isPublic, .perEntry: break
        case .anyScope:
            guard grant.scopes.isEmpty else { return }
            throw .insufficientScope(
                "This request needs a scope for some resource type, such as \(grant.patient == nil ? "system" : "patient")/Patient.r"
            )
        case .some(let permissions, nil):
            guard !ResourceType.all.contains(where: { allowsSome(permissions, of: $0) }) else {
                return
            }
            throw .insufficientScope(
                "This request needs a scope with the permission .\(permissions) on some resource type"
            )
        case .some(let permissions, let type?):
            guard !allowsSome(permissions, of: type) else { return }
            throw .insufficientScope(advice(permissions, of: type))
        case .all(let permissions, let type):
            guard !grant.allowsAll(permissions, of: type) else { return }
            throw .insufficientScope(
                "This request needs the scope \(type ?? "*").\(permissions) under system/ or user/, without filters"
            )
        case .auditLog:
            guard !grant.readsAuditLog, !grant.readsOwnAuditLog else { return }
            throw .insufficientScope(
                grant.patient != nil
                    ? "$log needs the scope patient/AuditEvent.s, without filters; no wildcard implies it"
                    : "$log needs the scope \(SMARTGrant.auditScope), or the role auditor")
        case .expunge:
            guard !grant.mayExpunge else { return }
            throw .insufficientScope(
                "$expunge needs the scope \(SMARTGrant.expungeScope), in a token without patient/ scopes"
            )
        }
    }

    /// A patient's app is never advised to ask for a wider context, which would disclose other patients' records.
    private func advice(_ permissions: SMARTPermissions, of type: String) -> String {
        if type == "Subscription", grant.namesPatientByNumber {
            return "A token that names its patient by NHS number cannot use Subscriptions"
        }
        let isInRecord =
            type == "Subscription" || permissions.each.allSatisfy { Self.extent($0, type) != nil }
        guard grant.patient == nil else {
            return isInRecord
                ? "This request needs the scope patient/\(type).\(permissions)"
                : "A patient/ scope cannot allow .\(permissions) on \(type), which does not belong to one patient"
        }
        return "This request needs the scope \(type).\(permissions) under "
            + (isInRecord ? "system/, user/, or patient/ with a patient claim" : "system/ or user/")
    }

    /// A patient reads the whole record, and writes only the resources that are filed under them.
    private static func extent(_ permission: SMARTPermissions, _ type: String)
        -> PatientRecords.Extent?
    {
        if permission == .read || permission == .search {
            return RecordTypes.all.contains(type) ? .whole : nil
        }
        return RecordTypes.filed.contains(type) ? .filed : nil
    }

    package func allowsSome(_ permissions: SMARTPermissions, of type: String) -> Bool {
        grant.allowsAll(permissions, of: type)
            || permissions.each.allSatisfy { !rules($0, type).isEmpty }
    }

    /// The types that a request over several types reads.
    ///
    /// - Parameter named: by the client, so each must be allowed; nil for all that are allowed.
    func searchableTypes(_ named: [String]?) throws(FHIRFailure) -> [String] {
        guard let named else { return ResourceType.all.filter { allowsSome(.search, of: $0) } }
        for type in named { try require(.some(.search, of: type)) }
        return named
    }

    /// The resources on which the caller has all of the permissions.
    ///
    /// - Parameters:
    ///   - base: `--fhir-base-url`.
    ///   - usesPatientScopes: false leaves the `patient/` scopes out.
    func confinement(
        _ permissions: SMARTPermissions, base: String?, usesPatientScopes: Bool = true
    )
        -> Confinement
    {
        Confinement(base: base) { type in
            permissions.each.map { permission in
                rules(permission, type).filter { usesPatientScopes || $0.membership == .any }
            }
        }
    }

    /// One rule for each scope that gives the permission. A scope that cannot be enforced has none.
    func rules(_ permission: SMARTPermissions, _ type: String) -> [Confinement.Rule] {
        grant.scopes(giving: permission, on: type).compactMap { scope in
            let filters = scope.filters.compactMap { filter -> Confinement.Rule.Filter? in
                guard let name = try? PercentCoding.decode(filter.name, plusIsSpace: false),
                    let value = try? PercentCoding.decode(filter.value, plusIsSpace: false)
                else { return nil }
                return Confinement.Rule.Filter(name: name, value: value, of: type)
            }
            guard filters.count == scope.filters.count else { return nil }
            guard scope.context == .patient else { return Confinement.Rule(.any, filters: filters) }
            if type == "Subscription" {
                // It would outlast the correction of a wrong number.
                if grant.namesPatientByNumber { return nil }
                return Confinement.Rule(
                    .term(SubscriptionGrants.term(creator: self)), filters: filters)
            }
            guard let id = grant.patient, let extent = Self.extent(permission, type) else {
                return nil
            }
            return Confinement.Rule(.patient(id, extent), filters: filters)
        }
    }
}

/// The scopes without which a request is not started. Within them, it sees only the resources that they cover.
package enum AccessRequirement: Equatable, Sendable {
    case isPublic
    /// Credentials. Each entry has its own requirement.
    case perEntry
    case anyScope
    /// The permissions on some resources of the type; nil for at least one type.
    case some(SMARTPermissions, of: String?)
    /// The permissions on all resources of the type; nil for all types.
    case all(SMARTPermissions, of: String?)
    case expunge
    case auditLog
}
