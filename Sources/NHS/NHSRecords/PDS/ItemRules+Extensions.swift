import JSON

extension ItemRules {
    /// ISO 639-1, and the description's codes for braille, sign languages and Makaton.
    private static let languages = Set(
        """
        aa ab ae af ak am an ar as av ay az ba be bg bh bi bm bn bo br bs ca ce ch co cr cs cu cv cy da de dv dz ee el \
        eo es et eu fa ff fi fj fo fr fy ga gd gl gn gu gv ha he hi ho hr ht hu hy hz ia id ie ig ii ik io is it iu ja \
        jv ka kg ki kj kk kl km kn ko kr ks ku kv kw ky la lb lg li ln lo lt lu lv mg mh mi mk ml mn mr ms mt my na nb \
        nd ne ng nl nn no nr nv ny oc oj om or os pa pi pl ps pt qu rm rn ro ru rw sa sc sd se sg si sk sl sm sn so sq \
        sr ss st su sv sw ta te tg th ti tk tl tn to tr ts tt tw ty ug uk ur uz ve vi vo wa wo xh yi yo za zh zu \
        q1 q2 q3 q4 q5
        """.split(separator: " "))

    /// The parts of the British Isles that ISO 3166-1 lacks.
    private static let internalCountries = ["1", "2", "3", "4", "7", "9", "10"]

    func checkedExtension(_ item: JSONValue, _ path: String) throws(ServiceError) -> JSONValue {
        try Self.checkDistinctParts(item, at: path)
        switch item["url"]?.string ?? "" {
        case PatientShapes.removal:
            throw ServiceError(
                .forbiddenUpdate,
                "Only an administrator can change the removal from registration, \(ServiceError.administratorRight)"
            )
        case PatientShapes.communication:
            guard let language = item.part("language")?["valueCodeableConcept"]?.firstCode else {
                throw ServiceError(.missingValue, "Missing value - the language in '\(path)'")
            }
            guard language != "en" else {
                throw ServiceError(
                    .unsupportedValue, "The language 'en' cannot be set in '\(path)'")
            }
            guard Self.languages.contains(language[...]) else {
                throw Self.invalid(language, path, "be a language of ISO 639-1, or q1 to q5")
            }
        case PatientShapes.contactPreference:
            guard
                item.part("PreferredContactTimes") == nil
                    || item.part("PreferredContactMethod") != nil
            else {
                throw PatientPatch.invalid(
                    "a preferred contact time needs a preferred contact method")
            }
        case PatientShapes.birthPlace:
            guard item["valueAddress"] != [:] else {
                throw ServiceError(
                    .missingValue, "Missing value - a city, district or country in '\(path)'")
            }
            if let country = item["valueAddress"]?["country"]?.string,
                !Self.internalCountries.contains(country),
                country.utf8.count != 3 || !country.isCapitals
            {
                throw Self.invalid(
                    country, "\(path)/valueAddress/country",
                    "be a three-letter ISO 3166-1 code or a UK internal code")
            }
        case PatientShapes.deathNotification where item.part("systemEffectiveDate") == nil:
            let effective: JSONValue = [
                "url": "systemEffectiveDate",
                "valueDateTime": .string(PatientView.time(microseconds: context.now)),
            ]
            return item.with("extension", items: item.items("extension") + [effective])
        case let url where PatientShapes.pharmacies.contains(url):
            try Self.checkOrganisation(item["valueReference"], "\(path)/valueReference")
        default: break
        }
        return item
    }

    static func checkDistinctParts(_ item: JSONValue, at path: String) throws(ServiceError) {
        let urls = item.items("extension").compactMap { $0["url"]?.string }
        guard Set(urls).count == urls.count else {
            throw ServiceError(.tooManyValues, "Field '\(path)' has the same sub-extension twice")
        }
    }
}
