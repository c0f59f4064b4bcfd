import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON

/// A stored Patient as PDS returns it.
package enum PatientView {
    package enum Detail: Equatable {
        case retrieval
        /// Leaves out the aliases and telecoms that have ended by a time, in microseconds since 1970.
        case search(at: Int64)
    }

    /// The extensions that say nothing about where a patient is.
    package static let unlocated = [
        PatientShapes.deathNotification, PatientShapes.communication,
        PatientShapes.contactPreference,
    ]

    /// - Parameter confidentiality: the record's present one, even if `stored` is an earlier version.
    package static func resource(
        _ stored: JSONObject, version: Int64, confidentiality: Demographics.Confidentiality,
        for detail: Detail = .retrieval
    ) -> JSONValue {
        var view = JSONObject([
            "resourceType": "Patient", "id": stored["id"] ?? .null,
            "identifier": [identifier(of: stored)],
            "meta": ["versionId": .string(String(version)), "security": [label(confidentiality)]],
        ])
        guard confidentiality <= .restricted else {
            view["gender"] = "unknown"
            return .object(view)
        }
        let isOpen = confidentiality == .unrestricted
        func add(_ list: PatientList, where isShown: (JSONValue) -> Bool = { _ in true }) {
            guard let items = stored[list.rawValue]?.array else { return }
            let shown = list.items(shownOf: items).map(\.shown).filter(isShown)
            if !shown.isEmpty { view[list.rawValue] = .array(shown) }
        }
        func isCurrent(_ item: JSONValue) -> Bool {
            guard case .search(let now) = detail else { return true }
            return now < Demographics.end(of: item)
        }
        add(.name) {
            detail == .retrieval || $0["use"] == "usual"
                || ["nickname", "temp"].contains($0["use"]) && isCurrent($0)
        }
        view["gender"] = stored["gender"].flatMap(PatientShapes.gender.pruned)
        view["birthDate"] = stored["birthDate"]?.string.map(JSONValue.string)
        view["multipleBirthInteger"] = stored["multipleBirthInteger"].flatMap(
            PatientShapes.birthOrder.pruned)
        view["deceasedDateTime"] = stored["deceasedDateTime"]?.string.flatMap(inUTC).map(
            JSONValue.string)
        if view["deceasedDateTime"] == nil, PatientIdentity.isDead(stored) {
            view["deceasedBoolean"] = true
        }
        if isOpen {
            add(.address) { detail == .retrieval || $0["use"] == "home" }
            add(.telecom, where: isCurrent)
            add(.contact)
            add(.generalPractitioner)
        }
        if isOpen, detail == .retrieval {
            view["managingOrganization"] = stored["managingOrganization"].flatMap(
                PatientShapes.organisation.pruned)
        }
        add(.extension) {
            let url = $0["url"]?.string ?? ""
            return detail != .retrieval
                ? url == PatientShapes.deathNotification : isOpen || unlocated.contains(url)
        }
        return .object(view)
    }

    /// The NHS number of the record that replaces this one, from `Patient.link`.
    package static func successor(of stored: JSONObject) throws(ServiceError) -> String? {
        guard let link = PatientIdentity.successorLink(in: stored) else { return nil }
        guard let number = PatientIdentity.target(of: link), NHSNumber.isValid(number) else {
            throw ServiceError(
                .invalidated, "The record has been replaced by one that has no NHS number")
        }
        return number
    }

    /// A time as `yyyy-mm-ddTHH:MM:SS+00:00`. A date without a time stays as it is.
    package static func inUTC(_ text: String) -> String? {
        guard let interval = DateInterval(text) else { return nil }
        return text.utf8.count <= 10 ? text : time(microseconds: interval.lower)
    }

    package static func time(microseconds: Int64) -> String {
        var (days, rest) = microseconds.quotientAndRemainder(
            dividingBy: Calendar.microsecondsPerDay)
        if rest < 0 { (days, rest) = (days - 1, rest + Calendar.microsecondsPerDay) }
        let (year, month, day) = Calendar.date(daysSinceEpoch: Int(days))
        let clock = Moment.instant(microseconds: UInt64(rest)).dropFirst(10).prefix(9)
        return "\(padded(year, to: 4))-\(padded(month, to: 2))-\(padded(day, to: 2))\(clock)+00:00"
    }

    private static func identifier(of stored: JSONObject) -> JSONValue {
        let own = stored["identifier"]?.array?.first {
            $0["system"]?.string == NHSNumber.system && $0["value"] == stored["id"]
        }
        let plain: JSONValue = [
            "system": .string(NHSNumber.system), "value": stored["id"] ?? .null,
        ]
        return plain.with(
            "extension", own?["extension"].flatMap(PatientShapes.identifierExtensions.pruned))
    }

    private static func label(_ confidentiality: Demographics.Confidentiality) -> JSONValue {
        let system: JSONValue = "http://terminology.hl7.org/CodeSystem/v3-Confidentiality"
        return switch confidentiality {
        case .unrestricted: ["system": system, "code": "U", "display": "unrestricted"]
        case .restricted: ["system": system, "code": "R", "display": "restricted"]
        // The schema has no display text for it.
        case .veryRestricted: ["system": system, "code": "V"]
        case .invalidated: ["system": system, "code": "REDACTED", "display": "redacted"]
        }
    }
}
