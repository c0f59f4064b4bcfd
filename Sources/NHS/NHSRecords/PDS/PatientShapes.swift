/// The elements of a patient and a related person, from the schemas of the PDS description.
enum PatientShapes {
    static let odsSystem = "https://fhir.nhs.uk/Id/ods-organization-code"

    private static let ukCore = "https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-"
    static let nominatedPharmacy = ukCore + "NominatedPharmacy"
    static let dispensingDoctor = ukCore + "PreferredDispenserOrganization"
    static let applianceSupplier = ukCore + "MedicalApplianceSupplier"
    static let pharmacies = [nominatedPharmacy, dispensingDoctor, applianceSupplier]
    static let deathNotification = ukCore + "DeathNotificationStatus"
    static let communication = ukCore + "NHSCommunication"
    static let contactPreference = ukCore + "ContactPreference"
    static let registeringAuthority = ukCore + "RegisteringAuthority"
    static let verificationStatus = ukCore + "NHSNumberVerificationStatus"
    static let birthPlace = "http://hl7.org/fhir/StructureDefinition/patient-birthPlace"
    static let removal =
        "https://fhir.nhs.uk/StructureDefinition/Extension-PDS-RemovalFromRegistration"
    /// A create accepts these, and does not store them.
    static let notPersisted = [
        birthPlace, deathNotification, ukCore + "BirthSex", ukCore + "EthnicCategory",
        ukCore + "ResidentialStatus", ukCore + "NHSNumberUnavailableReason",
        "http://hl7.org/fhir/StructureDefinition/patient-cadavericDonor",
        "http://hl7.org/fhir/StructureDefinition/patient-interpreterRequired",
    ]

    /// Items of one list of a patient.
    static let itemsMax = 50

    private static let id = Shape.text(64)
    private static let text = Shape.text(200)
    private static let period = Shape.object(["start": .date, "end": .date], required: ["start"])

    static let gender = Shape.code(["male", "female", "unknown"], legacy: ["other"])
    static let birthOrder = Shape.integer(1...9)

    static let name = Shape.object(
        [
            "id": id, "use": .code(["usual", "temp", "nickname", "old", "maiden"]),
            "period": period, "given": .list(.text(35), 1...5), "family": .text(35),
            "prefix": .list(.text(35), 1...5), "suffix": .list(.text(35), 1...5),
        ], required: ["use", "family"])

    private static let addressKey = Shape.extensions([
        "type": ("valueCoding", coding(.code(["PAF", "UPRN"]), required: ["system", "code"])),
        "value": ("valueString", .text(12)),
    ])

    static let address = Shape.object(
        [
            "id": id, "period": period,
            "use": .code(["home", "temp", "billing"], legacy: ["work"]),
            "text": .code([
                "Second Home", "Student Accommodation", "Respite Care Address",
                "Temporary Residence Address", "Convalescence Home", "Mobile Home", "Holiday Home",
            ]),
            "line": .list(text, 1...5), "postalCode": .text(10),
            "extension": .list(
                .extensions([ukCore + "AddressKey": ("extension", .list(addressKey, 2...2))]), 1...2
            ),
        ], required: ["use"])

    static let telecom = Shape.object(
        [
            "id": id, "period": period, "system": .code(["phone", "fax", "email", "other"]),
            "value": .text(89), "use": .code(["home", "work", "temp", "mobile"]),
            "extension": .list(
                .extensions([ukCore + "OtherContactSystem": ("valueCoding", coding(text))]), 1...1),
        ], required: ["system", "value"])

    static let contact = Shape.object(
        [
            "id": id, "period": period, "relationship": .list(concept(.code(["C"])), 1...1),
            "telecom": .list(telecom, 1...5),
        ], required: ["relationship", "telecom"])

    static let organisation = Shape.object(
        [
            "id": id, "type": .code(["Organization"]),
            "identifier": .object(
                ["system": .code([odsSystem]), "value": .text(10), "period": period],
                required: ["value"]),
        ], required: ["identifier"])

    private static let communicationParts = Shape.list(
        .extensions([
            "language": ("valueCodeableConcept", concept(.text(10))),
            "interpreterRequired": ("valueBoolean", .boolean),
        ]), 1...2)

    private static let preferenceParts = Shape.list(
        .extensions([
            "PreferredWrittenCommunicationFormat": (
                "valueCodeableConcept", concept(.code(["11", "12", "13"]))
            ),
            "PreferredContactMethod": (
                "valueCodeableConcept", concept(.code((1...8).map(String.init)))
            ),
            "PreferredContactTimes": ("valueString", .text(40)),
        ]), 1...3)

    private static let deathStatus = coding(
        .code(["1", "2"], legacy: ["U"]), required: ["system", "code"],
        display: .code([
            "Informal - death notice received via an update from a local NHS Organisation such as GP or Trust",
            "Formal - death notice received from Registrar of Deaths", "Removed",
        ]))

    private static let deathParts = Shape.list(
        .extensions([
            "deathNotificationStatus": (
                "valueCodeableConcept",
                .object(["coding": .list(deathStatus, 1...1)], required: ["coding"])
            ),
            "systemEffectiveDate": ("valueDateTime", .dateTime),
        ]), 1...2)

    static let removalReason = concept(.code(["DEA", "EMB", "SCT", "NIT", "TRA", "ORR"]))

    private static let removalParts = Shape.list(
        .extensions([
            "removalFromRegistrationCode": ("valueCodeableConcept", removalReason),
            "effectiveTime": (
                "valuePeriod", .object(["start": .dateTime, "end": .dateTime], required: ["start"])
            ),
        ]), 1...2)

    static let patientExtension = Shape.extensions([
        nominatedPharmacy: ("valueReference", organisation),
        dispensingDoctor: ("valueReference", organisation),
        applianceSupplier: ("valueReference", organisation),
        deathNotification: ("extension", deathParts),
        communication: ("extension", communicationParts),
        contactPreference: ("extension", preferenceParts),
        birthPlace: (
            "valueAddress", .object(["city": text, "district": text, "country": .text(3)])
        ),
        removal: ("extension", removalParts),
    ])

    static let authority = Shape.extensions([
        registeringAuthority: (
            "extension",
            .list(
                .extensions([
                    "registeringAuthorityType": (
                        "valueCodeableConcept",
                        concept(.code("abcdefghijklmnopqrstuvwx1".map(String.init)))
                    ),
                    "organisationIdentifier": ("valueString", .text(15)),
                ]), 2...2)
        )
    ])

    static let identifierExtensions = Shape.list(
        .extensions([verificationStatus: ("valueCodeableConcept", concept(text))]), 1...1)

    /// In the order in which the national service reports a missing one.
    static let requiredForCreation = ["name", "address", "gender", "birthDate", "extension"]

    /// The items are checked one by one, after they have been tidied.
    static let creation = Shape.object(
        [
            "resourceType": .code(["Patient"]), "name": .list(.any, 1...1),
            "gender": .code(["male", "female", "unknown"]),
            "birthDate": .date, "address": .list(.any, 1...3), "telecom": .list(.any, 0...itemsMax),
            "extension": .list(.any, 1...itemsMax),
        ])

    private static let personRole = "https://fhir.nhs.uk/R4/StructureDefinition/Extension-UKCore-"

    static let relatedPerson = Shape.object([
        "active": .boolean, "period": period, "name": .list(name, 1...1),
        "address": .list(address, 1...1), "telecom": .list(telecom, 1...5),
        "extension": .list(
            .extensions([
                personRole + "CopyCorrespondenceIndicator": ("valueBoolean", .boolean),
                personRole + "ContactRank": ("valuePositiveInt", .integer(1...99)),
                contactPreference: ("extension", preferenceParts),
                communication: ("extension", communicationParts),
            ]), 1...4),
    ])

    private static func coding(_ code: Shape, required: [String] = ["code"], display: Shape = text)
        -> Shape
    {
        .object(
            ["system": text, "version": text, "code": code, "display": display], required: required)
    }

    private static func concept(_ code: Shape) -> Shape {
        .object(["coding": .list(coding(code), 1...1)], required: ["coding"])
    }
}
