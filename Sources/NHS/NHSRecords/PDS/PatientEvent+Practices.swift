import FHIRSearch
import JSON

/// Which subscriptions with a filter by practice get an event. Getting it shows where the patient is registered, so only
/// a practice that a read shows counts, or one that it showed until this change.
extension PatientEvent {
    /// The practices before and after a write. The other parameters are those of `all`.
    ///
    /// - Parameter merged: the person's other records by id.
    package static func practices(
        previous: JSONObject?, written: JSONObject?, latest: JSONObject?,
        restriction: Demographics.Confidentiality, merged: [String: JSONObject]
    ) -> Set<String> {
        guard restriction != .unrestricted || isRestricted(written) || isRestricted(latest) else {
            return shownPractice(of: previous).union(shownPractice(of: written))
        }
        // A copy at the old practice must learn of the restriction.
        let startsHere =
            isRestricted(written) || written.flatMap(PatientIdentity.successor(of:)) != nil
        // It must also learn that the patient left it, although a restriction has followed since.
        let hasLeft: Bool =
            isRestricted(latest) && shownPractice(of: previous) != shownPractice(of: written)
        return (startsHere || hasLeft) && !merged.values.contains(where: restrictsSurvivor)
            ? shownPractice(of: previous) : []
    }

    /// For an event about one of `survivorsAffected`.
    package static func practices(
        ofSurvivor number: String, previous: JSONObject?, latest: JSONObject?,
        merged: [String: JSONObject]
    ) -> Set<String> {
        let staysHidden = restrictsSurvivor(previous) && restrictsSurvivor(latest)
        return staysHidden || merged.values.contains(where: isRestricted)
            ? [] : shownPractice(of: merged[number])
    }

    private static func isRestricted(_ record: JSONObject?) -> Bool {
        record.map { Demographics.Confidentiality(restrictionOf: $0) != .unrestricted } ?? false
    }

    private static func restrictsSurvivor(_ record: JSONObject?) -> Bool {
        isRestricted(record) && record.flatMap(PatientIdentity.successor(of:)) != nil
    }

    private static func shownPractice(of record: JSONObject?) -> Set<String> {
        guard let record, Demographics.Confidentiality(record) == .unrestricted,
            PatientIdentity.successor(of: record) == nil,
            let code = practice(
                in: PatientView.resource(record, version: 0, confidentiality: .unrestricted))?
                .string
        else { return [] }
        return [code]
    }
}
