import FHIRCore
import JSON

/// What the legal limits of a supply depend on, apart from the prescription.
package struct SupplyLaw: Sendable {
    /// What dm+d says of a code.
    package enum Listing: Equatable, Sendable {
        /// nil for a drug that is not controlled.
        case schedule(Int?)
        case absent
        /// The cluster has dm+d, but this member cannot read it.
        case unreadable
    }

    private static let controlledDrug: String = EPSTerms.url("DM-ControlledDrug")

    let zone: LocalZone
    private let listing: (@Sendable (_ code: String) -> Listing)?

    /// - Parameter listing: nil if the cluster has no dm+d.
    package init(zone: LocalZone, listing: (@Sendable (_ code: String) -> Listing)?) {
        (self.zone, self.listing) = (zone, listing)
    }

    var hasDictionary: Bool { listing != nil }

    /// The strictest that dm+d or the order's own extension gives.
    func schedule(of request: JSONValue, in order: JSONValue) -> Int? {
        var schedules: [Int] = []
        for case .schedule(let schedule?) in listings(of: request, in: order) {
            schedules.append(schedule)
        }
        if let part = request.part(Self.controlledDrug) {
            // A code such as `CD2` or `CD4-1`. Only Schedules 2 and 3 need the extension's other part, the quantity in words.
            let code: String = part.part("schedule")?["valueCoding"]?["code"]?.string ?? ""
            schedules.append(code.compactMap(\.wholeNumberValue).first ?? 3)
        }
        return schedules.min()
    }

    /// Why nothing tells whether the item is a controlled drug; nil if something does.
    func doubt(about request: JSONValue, in order: JSONValue) -> String? {
        guard request.part(Self.controlledDrug) == nil else { return nil }
        let found: [Listing] = listings(of: request, in: order)
        if found.contains(.unreadable) { return "dm+d cannot be read at the moment" }
        return found.allSatisfy { $0 == .absent } ? "the loaded dm+d lacks its code" : nil
    }

    /// The identifiers of dm+d are unique, so a missing or misspelt system does not hide one.
    private func listings(of request: JSONValue, in order: JSONValue) -> [Listing] {
        guard let listing else { return [] }
        let concept: JSONValue? =
            request["medicationCodeableConcept"]
            ?? MessageReader(body: order).target(request["medicationReference"], from: request)?[
                "code"]
        return (concept?.items("coding") ?? []).compactMap { $0["code"]?.string.map(listing) }
    }
}
