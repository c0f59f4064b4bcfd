private typealias E = EPSElements

/// A new pointer to a document, or to a page of contact details.
public struct NRLPointer: Sendable, Encodable {
    /// A SNOMED CT code and its name.
    public typealias Concept = Prescription.Concept

    /// The DocumentReference. You can add elements, such as the ASID that an `ssp://` URL needs in `context.related`.
    public var body: FHIRJSON

    /// - Parameters:
    ///   - custodian: the ODS code of the producer, which is also named as the author.
    ///   - setting: the clinical specialty.
    ///   - isDynamic: the content at the URL may change.
    public init(
        nhsNumber: String, custodian: String, type: Concept, category: Concept, setting: Concept,
        url: String, contentType: String, isContactDetails: Bool = false, isDynamic: Bool = false
    ) {
        func snomed(_ concept: Concept) -> FHIRJSON {
            E.concept(E.snomed, concept.code, concept.name)
        }
        let england = "https://fhir.nhs.uk/England/"
        let (formats, stability) = (
            england + "CodeSystem/England-NRLFormatCode", isDynamic ? "Dynamic" : "Static"
        )
        let format =
            isContactDetails
            ? E.coding(formats, "urn:nhs-ic:record-contact", "Contact details (HTTP Unsecured)")
            : E.coding(formats, "urn:nhs-ic:unstructured", "Unstructured Document")
        let changes: FHIRJSON = [
            "url": "\(england)StructureDefinition/Extension-England-ContentStability",
            "valueCodeableConcept": E.concept(
                "\(england)CodeSystem/England-NRLContentStability", stability.lowercased(),
                stability),
        ]
        let content: FHIRJSON = [
            "extension": [changes],
            "attachment": ["contentType": FHIRJSON(contentType), "url": FHIRJSON(url)],
            "format": format,
        ]
        body = [
            "resourceType": "DocumentReference", "status": "current", "type": snomed(type),
            "category": [snomed(category)], "subject": E.patient(nhsNumber),
            "author": [E.organisation(custodian)], "custodian": E.organisation(custodian),
            "content": [content], "context": ["practiceSetting": snomed(setting)],
        ]
    }

    /// Encodes the body.
    public func encode(to encoder: any Encoder) throws { try body.encode(to: encoder) }
}
