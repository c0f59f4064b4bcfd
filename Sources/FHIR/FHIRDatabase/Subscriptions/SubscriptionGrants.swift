import AccessModel
import FHIRSearch
import JSON
import Primitives
import RecordModel
import Threading

/// The grants that bound a Subscription's notifications, kept in the record terms of each version
/// (docs/formats/fhir-records.md).
///
/// Both the creator's and the last writer's apply. Otherwise an administrator's edit would widen a patient's
/// Subscription, or a writer could redirect the notifications of a more privileged creator.
package enum SubscriptionGrants {
    /// Search scopes of one grant; with more, the write is refused.
    static let scopesMax = 400

    fileprivate enum Party: String, CaseIterable {
        case creator = "_creator"
        case writer = "_writer"

        var name: Bytes { Bytes(rawValue.utf8) }
        var scopeName: Bytes { Bytes("\(rawValue).scope".utf8) }

        func terms(in record: Record) -> [IndexTerm] {
            record.terms.filter { $0.name == name || $0.name == scopeName }
        }

        func terms(of access: FHIRAccess, criteria: String) -> [IndexTerm] {
            var scopes = access.grant.scopes.filter { $0.permissions.contains(.search) }
            // Any `user/` scope makes the record policy withhold labelled resources from the caller's searches.
            if !scopes.contains(where: { $0.context == .user }) {
                scopes += access.grant.scopes.filter { $0.context == .user }.prefix(1)
            }
            let names: [String] =
                scopes.map(\.description) + access.grant.services.subscriptionRights(for: criteria)
            return [IndexTerm(name: name, value: Bytes(access.owner.utf8))]
                + names.map { IndexTerm(name: scopeName, value: Bytes($0.utf8)) }
        }

        func access(in record: Record) -> FHIRAccess? {
            guard let owner = record.terms.first(where: { $0.name == name })?.value else {
                return nil
            }
            let patient = owner.prefix { $0 != 0x20 }
            let scopes = record.terms.filter { $0.name == scopeName }.map(\.value)
            return FHIRAccess(
                grant: SMARTGrant(
                    scope: String(decoding: Bytes(scopes.joined(separator: [0x20])), as: UTF8.self),
                    patient: patient.isEmpty ? nil : String(decoding: patient, as: UTF8.self)),
                actor: String(decoding: owner.dropFirst(patient.count + 1), as: UTF8.self))
        }
    }

    package static func term(creator: FHIRAccess) -> IndexTerm {
        IndexTerm(name: Party.creator.name, value: Bytes(creator.owner.utf8))
    }

    /// `FHIRAccess.owner` of the creator; nil for a version that was written while authentication was off.
    static func creator(in terms: [IndexTerm]) -> Bytes? {
        terms.first { $0.name == Party.creator.name }?.value
    }

    /// The terms that a new version by the server itself must keep.
    package static func terms(in record: Record) -> [IndexTerm] {
        Party.allCases.flatMap { $0.terms(in: record) }
    }

    /// The actors of the creator and, if that was another, the last writer.
    package static func owners(of record: Record) -> [String] {
        owners(in: record.terms)
    }

    static func owners(in terms: [IndexTerm]) -> [String] {
        Party.allCases.compactMap { party in
            terms.first { $0.name == party.name }.map {
                String(decoding: $0.value.drop { $0 != 0x20 }.dropFirst(), as: UTF8.self)
            }
        }
    }

    /// A notification is no administration, and overrides no rule. A version that was written while authentication was
    /// off has no grants, and the gatekeeper refuses its notifications once that is on.
    ///
    /// - Parameter right: of a service's topic, which applies its own rules in place of scopes.
    package static func audience(
        of record: Record, needing right: SubscriptionRight?, _ mode: RecordPolicy.Mode,
        _ db: Database
    ) throws(FHIRFailure) -> ViewPolicy.Audience {
        let parties: [FHIRAccess] = Party.allCases.compactMap { $0.access(in: record) }
        if let right {
            // A write with the status `error` keeps the cursor, and its criteria are not checked.
            guard parties.allSatisfy({ right.isHeld(by: $0.grant.services) }) else {
                throw FHIRFailure(
                    .denied, .forbidden,
                    "The Subscription's creator or last writer lacks the scope or role \(right)")
            }
            return .server(.service)
        }
        let callers = parties.map { RecordPolicy.Caller($0.grant, mode, administers: false) }
        guard let caller = callers.first(where: { $0.kind == .user }) ?? callers.first else {
            return .caller(nil, nil)
        }
        return .caller(
            Confinement(base: db.configuredURL) { type in parties.map { $0.rules(.search, type) } },
            PolicyCheck(
                caller: caller, services: db.services,
                actor: parties.count == 1 ? parties[0].actor : nil
            ).screen)
    }
}

extension KeptResource {
    /// Records the writer of a Subscription. A write by the creator renews the creator's grant, and its expiry.
    package mutating func addGrants(of writer: FHIRAccess, replacing stored: Record?)
        throws(FHIRFailure)
    {
        let inherited = stored.map { SubscriptionGrants.Party.creator.terms(in: $0) } ?? []
        let isCreator =
            inherited.isEmpty || inherited.contains(SubscriptionGrants.term(creator: writer))
        let own = (isCreator ? SubscriptionGrants.Party.creator : .writer).terms(
            of: writer, criteria: tree["criteria"]?.string ?? "")
        guard own.count <= SubscriptionGrants.scopesMax + 1 else {
            throw FHIRFailure(
                .brokenRule, .tooCostly,
                "A token that writes a Subscription may have at most \(SubscriptionGrants.scopesMax) search scopes"
            )
        }
        terms = (terms + own + (isCreator ? [] : inherited)).sortedWithoutDuplicates()
        guard tree["status"] != "off" else { return }
        let before: SubscriptionExpiry? = stored.flatMap { try? JSONParser.parse($0.value).object }
            .flatMap { SubscriptionExpiry(in: $0) }
        var expiry = SubscriptionExpiry(afterSeconds: Int64(wallClockMicroseconds() / 1_000_000))
        if !isCreator, SubscriptionExpiry.applies(to: inherited), let before {
            expiry = min(expiry, before)
        }
        SubscriptionExpiry.set(
            SubscriptionExpiry.applies(to: terms) ? expiry : nil, in: &tree, stored: before)
    }
}
