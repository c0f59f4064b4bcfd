/// The bodies of PDS for its OpenAPI description, from the shapes that check and prune them.
package enum PatientSchemas {
    package static var patient: Schema {
        func list(_ list: PatientList, _ name: String) -> Schema {
            .list(list.shape.responseSchema.named(name), 1...PatientShapes.itemsMax)
        }
        let label = Schema.object(["code": .code(["U", "R", "V", "REDACTED"])])
        return Schema.resource(
            "Patient",
            [
                "id": .nhsNumber, "identifier": .list(.identifier, 1...1),
                "meta": .object(["versionId": .string, "security": .list(label, 1...1)]),
                "name": list(.name, "Name"), "gender": PatientShapes.gender.responseSchema,
                "birthDate": .pattern("^[0-9]{4}(-[0-9]{2}){0,2}$"),
                "multipleBirthInteger": PatientShapes.birthOrder.responseSchema,
                "deceasedDateTime": Shape.dateTime.responseSchema,
                "deceasedBoolean": Schema.boolean.described("True for a death without a date"),
                "address": list(.address, "Address"), "telecom": list(.telecom, "Telecom"),
                "contact": list(.contact, "Contact"),
                "generalPractitioner": list(.generalPractitioner, "Organisation"),
                "managingOrganization": PatientShapes.organisation.responseSchema.named(
                    "Organisation"),
                "extension": list(.extension, "PatientExtension"),
            ], required: ["id", "identifier", "meta"]
        ).named("Patient")
    }

    package static var relatedPerson: Schema {
        Schema.resource(
            "RelatedPerson",
            [
                "id": .string, "patient": .object(["type": .string, "identifier": .identifier]),
                "relationship": .list(.concept, 1...1), "active": .boolean,
                "name": .list(PatientShapes.name.responseSchema.named("Name"), 1...1),
                "address": .list(PatientShapes.address.responseSchema.named("Address"), 1...1),
                "telecom": .list(PatientShapes.telecom.responseSchema.named("Telecom"), 1...5),
                "extension": .list(.object(["url": .string], required: ["url"])),
            ], required: ["id", "patient", "relationship"]
        ).named("RelatedPerson")
    }

    package static var creation: Schema {
        let extensions = [
            PatientShapes.authority.requestSchema, PatientShapes.patientExtension.requestSchema,
            Schema.object(["url": .code(PatientShapes.notPersisted)], required: ["url"])
                .described("Accepted, and not stored"),
        ]
        return Schema.object(
            [
                "resourceType": .code(["Patient"]),
                "name": .list(PatientShapes.name.requestSchema, 1...1),
                "gender": PatientShapes.gender.requestSchema, "birthDate": .date,
                "address": .list(PatientShapes.address.requestSchema, 1...3),
                "telecom": .list(PatientShapes.telecom.requestSchema, 0...PatientShapes.itemsMax),
                "extension": Schema.list(.anyOf(extensions), 1...PatientShapes.itemsMax)
                    .described("Must include the registering authority"),
            ], required: PatientShapes.requiredForCreation
        ).named("NewPatient")
    }

    package static var patch: Schema {
        let operation = Schema.object(
            ["op": .code(["add", "replace", "remove", "test"]), "path": .string, "value": .any],
            required: ["op", "path"])
        return Schema.object(
            ["patches": .list(operation, 1...PatientPatch.operationsMax)], required: ["patches"]
        )
        .described("JSON Patch. A change to an item of a list must also give the item's id or url")
        .named("PatientPatch")
    }
}
