import RecordStore

extension RetiredTerms {
    /// The record terms that releases up to 0.5.0 derived for FHIR resources (docs/formats/fhir-records.md, "Terms without
    /// rows"). Every store that may hold a FHIR keyspace needs them.
    ///
    /// This is part of the format: a change would hide the records whose terms have no rows.
    package static let fhir = RetiredTerms(
        types: table, keptName: "Patient.identifier|",
        keptPrefix: "https://fhir.nhs.uk/Id/nhs-number\0")

    /// R4's types in alphabetical order.
    private static let table: String = """
        Account,6 ActivityDefinition,17 AdverseEvent AllergyIntolerance,12 Appointment,10
        AppointmentResponse,8 AuditEvent Basic,9 Binary BiologicallyDerivedProduct BodyStructure,6
        Bundle,7 CapabilityStatement CarePlan,16 CareTeam,9 CatalogEntry ChargeItem,12
        ChargeItemDefinition,14 Claim,12 ClaimResponse,8 ClinicalImpression,11 CodeSystem,15
        Communication,9 CommunicationRequest,11 CompartmentDefinition Composition,14 ConceptMap,14
        Condition,17 Consent,12 Contract,8 Coverage,10 CoverageEligibilityRequest,9
        CoverageEligibilityResponse,8 DetectedIssue,9 Device,8 DeviceDefinition,6 DeviceMetric,7
        DeviceRequest,13 DeviceUseStatement,7 DiagnosticReport,13 DocumentManifest,9
        DocumentReference,17 EffectEvidenceSynthesis,14 Encounter,13 Endpoint,7 EnrollmentRequest,6
        EnrollmentResponse,6 EpisodeOfCare,9 EventDefinition,17 Evidence,17 EvidenceVariable,17
        ExampleScenario,12 ExplanationOfBenefit,15 FamilyMemberHistory,8 Flag,9 Goal,8
        GraphDefinition Group,11 GuidanceResponse,6 HealthcareService,10 ImagingStudy,11
        Immunization,7 ImmunizationEvaluation,8 ImmunizationRecommendation,7 ImplementationGuide
        InsurancePlan,14 Invoice,8 Library,18 Linkage List,10 Location,13 Measure,17 MeasureReport,8
        Media,10 Medication,9 MedicationAdministration,10 MedicationDispense,9 MedicationKnowledge
        MedicationRequest,11 MedicationStatement,10 MedicinalProduct,6
        MedicinalProductAuthorization,8 MedicinalProductContraindication MedicinalProductIndication
        MedicinalProductIngredient MedicinalProductInteraction MedicinalProductManufactured
        MedicinalProductPackaged,6 MedicinalProductPharmaceutical,6
        MedicinalProductUndesirableEffect MessageDefinition,16 MessageHeader MolecularSequence,9
        NamingSystem NutritionOrder,10 Observation,37 ObservationDefinition OperationDefinition
        OperationOutcome Organization,14 OrganizationAffiliation,10 Parameters
        Patient,21,birthdate=13,family=17,gender=18,given=20 PaymentNotice,7 PaymentReconciliation,8
        Person,15,birthdate=12,gender=14 PlanDefinition,18
        Practitioner,18,family=15,gender=16,given=17 PractitionerRole,10 Procedure,11 Provenance
        Questionnaire,16 QuestionnaireResponse,10 RelatedPerson,16,birthdate=13,gender=15
        RequestGroup,11 ResearchDefinition,17 ResearchElementDefinition,17 ResearchStudy,9
        ResearchSubject,7 RiskAssessment,9 RiskEvidenceSynthesis,14 Schedule,9 SearchParameter
        ServiceRequest,12 Slot,7 Specimen,12 SpecimenDefinition,7 StructureDefinition,19
        StructureMap,13 Subscription Substance,10 SubstanceNucleicAcid SubstancePolymer
        SubstanceProtein SubstanceReferenceInformation SubstanceSourceMaterial
        SubstanceSpecification SupplyDelivery,6 SupplyRequest,8 Task,13 TerminologyCapabilities
        TestReport,6 TestScript,13 ValueSet,15 VerificationResult VisionPrescription,8
        """
}
