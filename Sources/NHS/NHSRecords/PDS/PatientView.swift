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

    /// PDS's view of a restricted patient, which no right overrides.
    package static let profile = Redaction.Profile(
        always: ["resourceType", "id", "identifier", "meta"],
        ifRestricted: [
            "name", "gender", "birthDate", "multipleBirthInteger", "deceasedDateTime",
            "deceasedBoolean",
        ], placeholders: JSONObject(["gender": "unknown"]), isOverridable: false)

    /// The members that a view can have.
    private static let membersMax: Int = 15

    /// - Parameter confidentiality: the record's present one, even if `patient` is an earlier version.
    package static func resource(
        _ patient: JSONObject, version: Int64, confidentiality: Demographics.Confidentiality,
        for detail: Detail = .retrieval
    ) -> JSONValue {
        let stored: JSONObject = Redaction.person(patient, confidentiality, as: profile)
        var members: [JSONObject.Member] = []
        members.reserveCapacity(membersMax)
        func add(_ name: String, _ value: JSONValue?) {
            if let value { members.append(JSONObject.Member(name, value)) }
        }
        func add(_ list: PatientList, where isShown: (JSONValue) -> Bool = { _ in true }) {
            let name: String = list.rawValue
            guard let items = stored[name]?.array else { return }
            var shown: [JSONValue] = []
            shown.reserveCapacity(items.count)
            list.forEachItem(shownOf: items) { item, _ in
                if isShown(item) { shown.append(item) }
            }
            if !shown.isEmpty { add(name, .array(shown)) }
        }
        func isCurrent(_ item: JSONValue) -> Bool {
            guard case .search(let now) = detail else { return true }
            return now < Demographics.end(of: item)
        }
        let id: JSONValue? = stored["id"]
        add("resourceType", .string("Patient"))
        add("id", id ?? .null)
        add("identifier", .array([identifier(id, of: stored)]))
        add(
            "meta",
            .object(
                JSONObject([
                    JSONObject.Member("versionId", .string(String(version))),
                    JSONObject.Member("security", security(confidentiality)),
                ])))
        add(.name) {
            detail == .retrieval || $0.has("use", equalTo: "usual")
                || ["nickname", "temp"].contains($0["use"]) && isCurrent($0)
        }
        add("gender", stored["gender"].flatMap(PatientShapes.gender.pruned))
        add("birthDate", stored["birthDate"]?.string.map(JSONValue.string))
        add(
            "multipleBirthInteger",
            stored["multipleBirthInteger"].flatMap(PatientShapes.birthOrder.pruned))
        if let time = stored["deceasedDateTime"]?.string.flatMap(inUTC) {
            add("deceasedDateTime", .string(time))
        } else if PatientIdentity.isDead(stored) {
            add("deceasedBoolean", .bool(true))
        }
        add(.address) { detail == .retrieval || $0.has("use", equalTo: "home") }
        add(.telecom, where: isCurrent)
        add(.contact)
        add(.generalPractitioner)
        if detail == .retrieval {
            add(
                "managingOrganization",
                stored["managingOrganization"].flatMap(PatientShapes.organisation.pruned))
        }
        add(.extension) {
            detail == .retrieval || $0["url"]?.string == PatientShapes.deathNotification
        }
        return .object(JSONObject(members))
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
        let seconds: Int = Int(rest / Calendar.microsecondsPerSecond)
        var text: [UInt8] = []
        text.reserveCapacity(25)
        text += padded(year, to: 4).utf8
        func append(_ separator: Unicode.Scalar, _ number: Int) {
            text.append(UInt8(ascii: separator))
            text.append(UInt8(ascii: "0") + UInt8(number / 10))
            text.append(UInt8(ascii: "0") + UInt8(number % 10))
        }
        append("-", month)
        append("-", day)
        append("T", seconds / 3_600)
        append(":", seconds / 60 % 60)
        append(":", seconds % 60)
        append("+", 0)
        append(":", 0)
        return String(decoding: text, as: UTF8.self)
    }

    private static func identifier(_ id: JSONValue?, of stored: JSONObject) -> JSONValue {
        let own = stored["identifier"]?.array?.first {
            $0["system"]?.string == NHSNumber.system && $0["value"] == id
        }
        let system = JSONObject.Member("system", .string(NHSNumber.system))
        let value = JSONObject.Member("value", id ?? .null)
        guard let parts = own?["extension"].flatMap(PatientShapes.identifierExtensions.pruned)
        else { return .object(JSONObject([system, value])) }
        return .object(JSONObject([system, value, JSONObject.Member("extension", parts)]))
    }

    /// Nearly every record has this label.
    static let unrestrictedSecurity: JSONValue = [label(.unrestricted)]

    private static func security(_ confidentiality: Demographics.Confidentiality) -> JSONValue {
        confidentiality == .unrestricted ? unrestrictedSecurity : [label(confidentiality)]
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
