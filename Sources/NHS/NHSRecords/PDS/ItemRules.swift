import AccessModel
import FHIRSearch
import JSON

/// The PDS description's rules for the items of a patient's lists.
struct ItemRules {
    let list: PatientList
    let context: UpdateContext

    /// A new or changed item, tidied and with its defaults.
    ///
    /// - Parameter isWhole: the client sent the whole item, so a missing period starts today.
    func checked(_ sent: JSONValue, replacing previous: JSONValue?, isWhole: Bool, at path: String)
        throws(ServiceError) -> JSONValue
    {
        var item = tidied(sent)
        if list == .name, ["official", "anonymous"].contains(item["use"]) {
            throw ServiceError(.unsupportedValue, "The name use in '\(path)' cannot be set")
        }
        try list.shape.check(item, at: path)
        switch list {
        case .name: try checkName(item, previous, path)
        case .address: item = try checkedAddress(item, path)
        case .telecom:
            if let previous, previous["use"] != item["use"] || previous["system"] != item["system"]
            {
                throw PatientPatch.invalid(
                    "the use and system of \(path) cannot change; remove it and add another")
            }
            try checkEmail(item, path)
        case .contact:
            for point in item.items("telecom") {
                guard point["use"] == nil, point["period"] == nil, point["system"] != "fax" else {
                    throw PatientPatch.invalid(
                        "a telecom of \(path) cannot have a use or a period, or be a fax")
                }
                try checkEmail(point, path + "/telecom")
            }
        case .generalPractitioner:
            try Self.checkOrganisation(item, path)
            guard item["identifier"]?["period"]?["end"] == nil || path == "managingOrganization"
            else {
                throw PatientPatch.invalid("the period of \(path) cannot have an end")
            }
            let identifier = try dated(
                item["identifier"] ?? [:], previous?["identifier"], isWhole, path)
            return item.with("identifier", identifier)
        case .extension: return try checkedExtension(item, path)
        }
        return try dated(item, previous, isWhole, path)
    }

    /// The rules that relate items to each other.
    func checkList(_ items: [JSONValue], changed: [Int], before: [JSONValue]) throws(ServiceError) {
        let most = list == .generalPractitioner ? 1 : PatientShapes.itemsMax
        try Shape.list(.any, 0...most).check(.array(items), at: list.rawValue)
        let removed = before.filter { old in !items.contains { $0[list.key] == old[list.key] } }
        if list == .name, removed.contains(where: { $0["use"] == "usual" }) {
            throw ServiceError(
                .forbiddenUpdate, "The usual name cannot be removed. Replace it instead")
        }
        if list == .generalPractitioner && items.isEmpty
            || removed.contains(where: { $0["url"]?.string == PatientShapes.removal })
        {
            throw ServiceError(
                .forbiddenUpdate,
                "Only an administrator can remove this \(list.rawValue), \(ServiceError.administratorRight)"
            )
        }
        let kinds = items.map(exclusiveKind)
        for kind in Set(list == .extension ? kinds : changed.map { kinds[$0] }).compactMap({ $0 })
            .sorted()
        {
            guard
                kinds.count(where: { $0 == kind })
                    <= max(1, before.count { exclusiveKind($0) == kind })
            else {
                if list == .name, kind == "usual" {
                    throw ServiceError(
                        .forbiddenUpdate, "A second usual name cannot be added. Replace the first")
                }
                throw PatientPatch.invalid(
                    "a patient can have only one \(list.rawValue) of the kind '\(kind)'")
            }
        }
    }

    /// Names what a patient may have only one of; nil if any number of such items is allowed.
    private func exclusiveKind(_ item: JSONValue) -> String? {
        let use = item["use"]?.string ?? ""
        switch list {
        case .name: return use == "usual" || use == "nickname" ? use : nil
        case .address:
            let hasEnded = item["period"]?["end"]?.string.map { $0 < context.today } ?? false
            return use == "home" || !hasEnded ? use : nil
        case .telecom: return "\(use) \(item["system"]?.string ?? "")"
        case .extension: return item["url"]?.string
        case .contact, .generalPractitioner: return nil
        }
    }

    private func tidied(_ sent: JSONValue) -> JSONValue {
        guard let members = sent.object?.members else { return sent }
        // FHIR has no empty lists. A required one stays, for the shape to reject.
        let kept = members.filter { $0.value != .array([]) || $0.name == "relationship" }
        var item = JSONValue.object(JSONObject(kept))
        func edit(_ name: String, _ change: (Int, String) -> [String]) {
            guard let values = item[name]?.array else { return }
            let edited = values.enumerated().flatMap { index, value in
                value.string.map { change(index, $0).map(JSONValue.string) } ?? [value]
            }
            item = item.with(name, items: edited)
        }
        for name in list == .address ? ["line"] : list == .name ? ["prefix", "suffix"] : [] {
            edit(name) { $1.allSatisfy(\.isWhitespace) ? [] : [$1] }
        }
        if list == .name {
            edit("prefix") { [String($1.reversed().drop { $0 == "." }.reversed())] }
            edit("given") { $0 == 0 ? [$1] : $1.split(separator: " ").map(String.init) }
        }
        return item
    }

    private func dated(_ item: JSONValue, _ previous: JSONValue?, _ isWhole: Bool, _ path: String)
        throws(ServiceError) -> JSONValue
    {
        guard let period = item["period"], let start = period["start"]?.string else {
            return isWhole ? item.with("period", ["start": .string(context.today)]) : item
        }
        if period["start"] != previous?["period"]?["start"], context.isFuture(start) {
            throw PatientPatch.invalid("the period of \(path) cannot start in the future")
        }
        if let end = period["end"]?.string, end < start {
            throw PatientPatch.invalid("the period of \(path) cannot end before it starts")
        }
        return item
    }

    private func checkName(_ name: JSONValue, _ previous: JSONValue?, _ path: String)
        throws(ServiceError)
    {
        if let previous, previous["use"] != name["use"] {
            throw PatientPatch.invalid(
                "the use of \(path) cannot change; remove it and add another")
        }
        for field in ["family", "given", "prefix", "suffix"] {
            for text in (name[field]?.array ?? [name[field] ?? .null]).compactMap(\.string) {
                if let other = text.unicodeScalars.first(where: { !Self.isNameCharacter($0.value) })
                {
                    let code = String(other.value, radix: 16, uppercase: true)
                    let zeros = String(repeating: "0", count: max(0, 4 - code.count))
                    throw ServiceError(
                        .unsupportedCharacters,
                        "Field '\(path)/\(field)' has the character U+\(zeros)\(code)")
                }
                let titles = ["Mr", "Mrs", "Ms", "Dr", "Rev", "Sir", "Lady", "Lord"]
                if field == "prefix",
                    let title = titles.first(where: { $0.lowercased() == text.lowercased() })
                {
                    try Shape.code([title]).check(.string(text), at: "\(path)/prefix")
                }
                if field == "suffix", !text.prefix(1).isCapitals {
                    throw Self.invalid(text, "\(path)/suffix", "start with a letter from A to Z")
                }
            }
        }
    }

    private static func isNameCharacter(_ code: UInt32) -> Bool {
        switch code {
        case 32, 39, 45, 46, 48...57, 65...90, 97...122, 192...214, 216...246, 248...383: true
        default: false
        }
    }

    /// Pseudo postcodes, such as that for no fixed abode, start with ZZ99.
    static func hasPseudoPostcode(_ address: JSONValue) -> Bool {
        Demographics.code(address["postalCode"]?.string ?? "").starts(with: "zz99".utf8)
    }

    private func checkedAddress(_ address: JSONValue, _ path: String) throws(ServiceError)
        -> JSONValue
    {
        let postcode = address["postalCode"]?.string ?? ""
        guard postcode.allSatisfy({ $0 == " " || $0.isASCII && ($0.isLetter || $0.isNumber) })
        else {
            throw Self.invalid(
                postcode, "\(path)/postalCode", "have only letters, digits and spaces")
        }
        guard address["line"] != nil || Self.hasPseudoPostcode(address) else {
            throw ServiceError(.missingValue, "Missing value - '\(path)/line'")
        }
        if let use = address["use"]?.string, let daysMax = ["temp": 90, "billing": 366][use] {
            guard let start = address["period"]?["start"]?.string.flatMap(Demographics.day),
                let end = address["period"]?["end"]?.string.flatMap(Demographics.day)
            else {
                throw ServiceError(
                    .missingValue, "A \(use) address needs '\(path)/period' with a start and an end"
                )
            }
            guard end - start <= daysMax else {
                throw PatientPatch.invalid("a \(use) address can last at most \(daysMax) days")
            }
            guard use != "temp" || address["text"] != nil else {
                throw ServiceError(.missingValue, "A temp address needs '\(path)/text'")
            }
        }
        var (keys, types) = ([JSONValue](), Set<String>())
        for key in address.items("extension") {
            try Self.checkDistinctParts(key, at: "\(path)/extension")
            let type = key.part("type")?["valueCoding"]?["code"]?.string ?? ""
            let digits = key.part("value")?["valueString"]?.string ?? ""
            guard types.insert(type).inserted else {
                throw PatientPatch.invalid("\(path) has two \(type) keys")
            }
            guard digits.isDigits, type != "PAF" || digits.count <= 8 else {
                throw Self.invalid(
                    digits, "\(path)/extension", "be a PAF key of 8 digits or a UPRN of up to 12")
            }
            let full = String(repeating: "0", count: type == "PAF" ? 8 - digits.count : 0) + digits
            let parts = key.items("extension").map {
                $0["url"] == "value" ? $0.with("valueString", .string(full)) : $0
            }
            keys.append(key.with("extension", items: parts))
        }
        return address.with("extension", items: keys)
    }

    private func checkEmail(_ point: JSONValue, _ path: String) throws(ServiceError) {
        guard point["system"] == "email", let text = point["value"]?.string else { return }
        let sides = text.split(separator: "@", omittingEmptySubsequences: false)
        let labels = sides.last?.split(separator: ".", omittingEmptySubsequences: false) ?? []
        guard text.count > 6, sides.count == 2, !sides[0].isEmpty, labels.count > 1,
            !labels.contains(""),
            !text.contains(where: \.isWhitespace)
        else {
            var error = Self.invalid(
                text, "\(path)/value", "be an email address of 7 to 89 characters")
            if context.isCreate { error.code = .invalidCreate }
            throw error
        }
    }

    static func checkOrganisation(_ reference: JSONValue?, _ path: String) throws(ServiceError) {
        let code = reference?["identifier"]?["value"]?.string ?? ""
        guard ServiceGrant.isOrganisation(code) else {
            throw invalid(
                code, "\(path)/identifier/value", "be an ODS code of 3 to 10 capitals and digits")
        }
    }

    static func invalid(_ text: String, _ path: String, _ rule: String) -> ServiceError {
        ServiceError(
            .invalidValue, "Invalid value - \(quoted(text)) in field '\(path)'. It must \(rule)")
    }
}
