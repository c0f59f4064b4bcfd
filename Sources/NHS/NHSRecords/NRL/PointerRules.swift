import AccessModel
import FHIRValidation
import JSON

/// The NRL producer description's rules for a pointer.
enum PointerRules {
    static let snomed = "http://snomed.info/sct"

    /// The pointer types of each category.
    static let types: [String: [String]] = [
        "734163000": [
            "736253002", "1382601000000107", "325691000000100", "736373009", "861421000000109",
            "887701000000100",
            "736366004", "735324008", "2181441000000107", "16521000000101",
        ],
        "1102421000000108": ["1363501000000100"],
        "823651000000106": ["824321000000109"],
        "419891008": ["749001000000101"],
        "716931000000107": ["887181000000106"],
        "423876004": ["1515851000000101", "HDTAP"],
        // A consumer may search for these, but the description lists no types for them.
        "721981007": [], "103693007": [],
    ]

    private static let england = "https://fhir.nhs.uk/England/"
    private static let stability =
        england + "StructureDefinition/Extension-England-ContentStability"
    private static let mechanism =
        england + "StructureDefinition/Extension-England-NRLRetrievalMechanism"
    private static let text = Shape.text(2_000)
    private static let labels = Shape.list(.any, 0...Int.max)

    private static let concept = Shape.object(
        [
            "coding": .list(
                .object(
                    ["system": .code([snomed]), "code": text, "display": text],
                    required: ["system", "code", "display"],
                    isOpen: true), 1...1)
        ], required: ["coding"], isOpen: true)

    private static let content = Shape.object(
        [
            "attachment": .object(
                ["contentType": text, "url": text], required: ["contentType", "url"], isOpen: true),
            "format": coding(
                "England-NRLFormatCode", ["urn:nhs-ic:record-contact", "urn:nhs-ic:unstructured"],
                ["Contact details (HTTP Unsecured)", "Unstructured Document"]),
            "extension": .list(
                .extensions(
                    [
                        stability: choice(
                            "England-NRLContentStability", ["static", "dynamic"],
                            ["Static", "Dynamic"]),
                        mechanism: choice(
                            "England-NRLRetrievalMechanism", ["SSP", "Direct", "LDR", "InContext"],
                            [
                                "Spine Secure Proxy", "Direct", "Large Document Retrieval",
                                "Direct using In-Context",
                            ]),
                    ], other: .any), 1...10),
        ], required: ["attachment", "format", "extension"], isOpen: true)

    static let shape = Shape.object(
        [
            "resourceType": .code(["DocumentReference"]), "id": text,
            "meta": .object(["security": labels, "tag": labels], isOpen: true),
            "implicitRules": .any, "language": .any, "masterIdentifier": .any, "identifier": .any,
            "status": .code(["current"]), "docStatus": .any, "type": concept,
            "category": .list(concept, 1...1),
            "subject": reference(NHSNumber.system), "date": .dateTime,
            "author": .list(reference(PatientShapes.odsSystem), 1...1), "authenticator": .any,
            "custodian": reference(PatientShapes.odsSystem),
            "relatesTo": .list(
                .object([:], required: ["code", "target"], isOpen: true), 1...Pointer.supersededMax),
            "description": .any, "securityLabel": .any, "content": .list(content, 1...50),
            "context": .object(
                ["practiceSetting": concept], required: ["practiceSetting"], isOpen: true),
        ],
        required: [
            "resourceType", "status", "content", "author", "custodian", "context", "category",
            "type", "subject",
        ])

    /// The rules beyond `shape`.
    static func check(_ pointer: Pointer) throws(ServiceError) {
        func require(_ holds: Bool, _ rule: @autoclosure () -> String) throws(ServiceError) {
            if !holds { throw ServiceError(.unprocessable, rule()) }
        }
        let resource = pointer.resource
        let meta = resource["meta"] ?? [:]
        try require(
            !(meta.items("tag") + meta.items("security")).contains(where: Pointer.isSubsetted),
            "The pointer is tagged SUBSETTED, so it lacks elements. Send the whole pointer")
        let author = resource.items("author").first?["identifier"]?["value"]?.string ?? ""
        try require(
            NHSNumber.isValid(pointer.subject),
            "The subject \(quoted(pointer.subject)) is not a valid NHS number")
        let source: JSONValue? = resource["context"]?["sourcePatientInfo"]?["identifier"]
        try require(
            source?["system"]?.string != NHSNumber.system
                || source?["value"]?.string == pointer.subject,
            "context.sourcePatientInfo has another NHS number than the subject")
        for code in [pointer.custodian, author] {
            try require(
                ServiceGrant.isOrganisation(code),
                "\(quoted(code)) is not an ODS code of 3 to 10 capitals and digits")
        }
        let category = types.first { $0.value.contains(pointer.type) }?.key
        try require(category != nil, "\(quoted(pointer.type)) is not a pointer type")
        try require(
            category == pointer.category,
            "The category of type \(pointer.type) is \(category ?? "")")
        let replacing = resource.items("relatesTo").count { $0["code"] == "replaces" }
        try require(
            Set(pointer.superseded).count == replacing,
            "Each relatesTo that replaces must name another pointer in target.identifier.value")
        let hasASID = resource["context"]?.items("related").contains {
            $0["identifier"]?["system"] == "https://fhir.nhs.uk/Id/nhsSpineASID"
                && $0["identifier"]?["value"] != nil
        }
        for (index, content) in resource.items("content").enumerated() {
            let type = content["attachment"]?["contentType"]?.string?.prefix { $0 != ";" } ?? ""
            let names = type.split(separator: "/", omittingEmptySubsequences: false)
            try require(
                names.count == 2 && !names.contains(""),
                "The contentType of content/\(index) is not a MIME type")
            try require(
                content.part(stability) != nil, "content/\(index) needs the extension \(stability)")
            let isProxied = content["attachment"]?["url"]?.string?.hasPrefix("ssp://") == true
            let way = content.part(mechanism)?["valueCodeableConcept"]?.firstCode
            try require(
                isProxied || way != "SSP",
                "The URL of content/\(index) must begin with ssp:// for retrieval by SSP")
            try require(
                !isProxied || hasASID == true,
                "A pointer with an ssp:// URL needs the ASID in context.related")
        }
    }

    private static func reference(_ system: String) -> Shape {
        let identifier = Shape.object(
            ["system": .code([system]), "value": text], required: ["system", "value"], isOpen: true)
        return .object(
            ["id": text, "identifier": identifier, "type": text, "display": text],
            required: ["identifier"])
    }

    private static func coding(_ system: String, _ codes: [String], _ displays: [String]) -> Shape {
        // The description's own examples have a comma after one system.
        let url = england + "CodeSystem/" + system
        let systems = system == "England-NRLContentStability" ? [url, url + ","] : [url]
        return .object(
            ["system": .code(systems), "code": .code(codes), "display": .code(displays)],
            required: ["system", "code", "display"], isOpen: true)
    }

    private static func choice(_ system: String, _ codes: [String], _ displays: [String]) -> (
        member: String, shape: Shape
    ) {
        let list = Shape.list(coding(system, codes, displays), 1...1)
        return (
            "valueCodeableConcept", .object(["coding": list], required: ["coding"], isOpen: true)
        )
    }
}
