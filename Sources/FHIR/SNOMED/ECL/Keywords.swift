/// The concepts for which ECL's keywords stand.
enum Keywords {
    static let types: [String: UInt64] = [
        "fsn": SCTID.fullySpecifiedName, "fullyspecifiedname": SCTID.fullySpecifiedName,
        "syn": SCTID.synonym, "synonym": SCTID.synonym,
        "def": SCTID.definition, "definition": SCTID.definition,
    ]
    static let statuses: [String: UInt64] = [
        "primitive": SCTID.primitive, "defined": SCTID.defined,
    ]
    static let acceptabilities: [String: UInt64] = [
        "prefer": SCTID.preferred, "preferred": SCTID.preferred,
        "accept": SCTID.acceptable, "acceptable": SCTID.acceptable,
    ]
    static let historyProfiles: [String: [UInt64]] = [
        "min": [SCTID.sameAs],
        "mod": [SCTID.sameAs, SCTID.replacedBy, SCTID.wasA, SCTID.partiallyEquivalentTo],
    ]

    /// The language reference sets of ECL's appendix C, under their present and earlier aliases.
    static let dialects: [String: UInt64] = {
        let table: String = """
            554461000005103 da-dk, 722130004 de, 32570271000036106 en-au, 19491000087109 en-ca,
            900000000000508004 en-gb, 21000220103 en-ie, 271000210107 en-nz,
            281000210109 en-nz-x-pat, 900000000000509007 en-us, 608771002 en-x-gmdn en-int-gmdn,
            999001261000000100 en-x-nhs-clinical en-nhs-clinical,
            999000671000001103 en-x-nhs-dmd en-nhs-dmd,
            999000691000001104 en-x-nhs-pharmacy en-nhs-pharmacy,
            999000681000001101 en-gb-x-drug en-uk-drug, 999001251000000103 en-gb-x-ext en-uk-ext,
            450828004 es, 5641000179103 es-uy, 71000181105 et-ee, 722131000 fr, 21000172104 fr-be,
            20581000087109 fr-ca, 722129009 ja, 291000210106 mi, 61000202103 nb-no,
            31000172101 nl-be, 31000146106 nl-nl, 91000202106 nn-no, 46011000052107 sv-se,
            722128001 zh
            """
        var dialects: [String: UInt64] = [:]
        for row in table.split(separator: ",") {
            let words: [Substring] = row.split(whereSeparator: \.isWhitespace)
            for alias in words.dropFirst() { dialects[String(alias)] = UInt64(words[0]) }
        }
        return dialects
    }()
}
