import FHIRCore
import FHIRSchema
import Testing

@Suite struct SchemaTests {
    let schema = Schema.r4

    private func type(_ name: String) throws -> TypeDefinition {
        try #require(schema.type(named: name))
    }

    private func element(_ owner: String, _ name: String) throws -> ElementDefinition {
        try #require(try type(owner).element(named: name))
    }

    @Test func hasEveryConcreteResourceType() {
        #expect(schema.resourceTypes.count == 146)
        #expect(schema.resourceTypes.map(\.name) == ResourceType.all)
        for name in ["DomainResource", "Resource", "HumanName", "patient", ""] {
            #expect(schema.resourceType(named: name) == nil)
        }
    }

    @Test func lookupsCompareBytes() {
        #expect(schema.type(named: "MedicationKnowledge") != nil)
        #expect(schema.type(named: "Medication\u{212A}nowledge") == nil)
    }

    @Test func elementsAreInDefinitionOrder() throws {
        #expect(
            try type("Patient").elements.prefix(11).map(\.name) == [
                "id", "meta", "implicitRules", "language", "text", "contained", "extension",
                "modifierExtension", "identifier", "active", "name",
            ])
        #expect(try type("date").elements.map(\.name) == ["id", "extension"])
    }

    @Test func everyElementIsFoundByItsNames() {
        #expect(schema.types.map(\.index) == Array(schema.types.indices))
        #expect(schema.elements.map(\.index) == Array(schema.elements.indices))
        let wrong = schema.types.flatMap { type in
            type.elements.enumerated().filter { position, element in
                element.position != position || type.element(named: element.name) !== element
                    || element.types.contains {
                        type.property(named: $0.propertyName)?.type !== $0.type
                    }
            }
        }
        #expect(wrong.map(\.element.path) == [])
        #expect(Set(schema.types.compactMap(\.primitive)) == Set(PrimitiveType.allCases))
    }

    @Test func choiceNamesSelectAType() throws {
        let observation = try type("Observation")
        let property = try #require(observation.property(named: "valueDateTime"))
        #expect(property.element.path == "Observation.value[x]")
        #expect(property.type.primitive == .dateTime)
        #expect(observation.property(named: "value") == nil)
        #expect(observation.property(named: "valueAddress") == nil)
        let dose = try type("Dosage.doseAndRate").property(named: "doseQuantity")?.type
        #expect(dose?.name == "SimpleQuantity" && dose?.code == "Quantity")
        #expect(dose?.invariants.map(\.key) == ["ele-1", "qty-3", "sqty-1"])
    }

    @Test func keepsCardinalityFlagsAndTargets() throws {
        let status = try element("Observation", "status")
        #expect(status.isRequired && status.isSummary && status.isModifier && !status.isRepeating)
        let note = try element("Observation", "note")
        #expect(!note.isRequired && !note.isSummary && !note.isModifier && note.isRepeating)
        #expect(try element("Extension", "url").isXMLAttribute)
        #expect(try element("HumanName", "id").isXMLAttribute)
        #expect(try !element("Patient", "id").isXMLAttribute)
        #expect(try element("AllergyIntolerance", "patient").types[0].targets == ["Patient"])
        #expect(try element("Observation", "focus").types[0].targets == [])
    }

    @Test func contentReferencesShareTheNestedType() throws {
        let item = try element("Questionnaire.item", "item")
        #expect(item.isContentReference)
        #expect(item.types[0].type === schema.type(named: "Questionnaire.item"))
        #expect(item.types[0].type.code == "BackboneElement")
        #expect(
            try element("TestScript.teardown.action", "operation").invariants.map(\.key)
                == ["tst-9"])
    }

    @Test func subtypes() throws {
        #expect(try type("Patient").isSubtype(of: "Resource"))
        #expect(try type("Age").isSubtype(of: type("Quantity")))
        #expect(try type("code").isSubtype(of: "string"))
        #expect(try !type("Bundle").isSubtype(of: "DomainResource"))
        #expect(try !type("Quantity").isSubtype(of: type("Age")))
    }

    @Test func requiredBindingsAreExpanded() throws {
        let clinical = try #require(
            try element("AllergyIntolerance", "clinicalStatus").requiredBinding)
        let system = "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical"
        #expect(clinical.contains(system: system, code: "resolved"), "a nested concept")
        #expect(!clinical.contains(system: "urn:other", code: "resolved"))
        #expect(!clinical.contains(code: "Active"))
        let itemType = try #require(try element("Questionnaire.item", "type").requiredBinding)
        #expect(itemType.contains(code: "boolean") && !itemType.contains(code: "question"))
        #expect(try element("Patient", "maritalStatus").requiredBinding == nil)
        #expect(
            schema.valueSets.filter { !$0.isEnumerated }.map(\.url) == [
                "http://hl7.org/fhir/ValueSet/currencies", "http://hl7.org/fhir/ValueSet/mimetypes",
                "http://hl7.org/fhir/ValueSet/ucum-units", "http://loinc.org/vs/LL379-9",
            ])
    }

    @Test func searchParameters() throws {
        let observation = try type("Observation")
        let composite = try #require(
            schema.searchParameter(code: "code-value-quantity", of: observation))
        #expect(
            composite.components.map { schema.searchParameter(url: $0.definition)?.kind }
                == [.token, .quantity])
        #expect(schema.searchParameter(code: "_id", of: observation)?.expression == "Resource.id")
        #expect(
            schema.searchParameter(code: "specimen", of: observation)?.targets == ["Specimen"])
        #expect(try schema.searchParameter(code: "_text", of: type("Bundle")) == nil)
        #expect(
            try schema.searchParameter(code: "phonetic", of: type("Patient"))?.isPhonetic == true)
        for type in schema.resourceTypes {
            let codes = schema.searchParameters(of: type).map(\.code)
            #expect(Set(codes).count == codes.count && codes.contains("_tag"), "\(type.name)")
        }
    }

    @Test func compartments() {
        #expect(
            schema.compartments.map(\.code)
                == ["Device", "Encounter", "Patient", "Practitioner", "RelatedPerson"])
        let patient = schema.compartment(code: "Patient")
        #expect(patient?.parameters["Observation"] == ["subject", "performer"])
        #expect(patient?.parameters["Organization"] == nil)
    }
}
