// Written by Tables/generate.py; not edited by hand.
// swift-format-ignore-file

/// The CompartmentDefinitions of R4 4.0.1.
/// - `C code url`: a compartment.
/// - `R type parameter...`: a resource type in it.
enum CompartmentTable {
    static let text: StaticString = ##"""
C	Device	http://hl7.org/fhir/CompartmentDefinition/device
R	Account	subject
R	Appointment	actor
R	AppointmentResponse	actor
R	AuditEvent	agent
R	ChargeItem	enterer	performer-actor
R	Claim	procedure-udi	item-udi	detail-udi	subdetail-udi
R	Communication	sender	recipient
R	CommunicationRequest	sender	recipient
R	Composition	author
R	DetectedIssue	author
R	DeviceRequest	device	subject	requester	performer
R	DeviceUseStatement	device
R	DiagnosticReport	subject
R	DocumentManifest	subject	author
R	DocumentReference	subject	author
R	ExplanationOfBenefit	procedure-udi	item-udi	detail-udi	subdetail-udi
R	Flag	author
R	Group	member
R	Invoice	participant
R	List	subject	source
R	Media	subject
R	MedicationAdministration	device
R	MessageHeader	target
R	Observation	subject	device
R	Provenance	agent
R	QuestionnaireResponse	author
R	RequestGroup	author
R	RiskAssessment	performer
R	Schedule	actor
R	ServiceRequest	performer	requester
R	Specimen	subject
R	SupplyRequest	requester
C	Encounter	http://hl7.org/fhir/CompartmentDefinition/encounter
R	CarePlan	encounter
R	CareTeam	encounter
R	ChargeItem	context
R	Claim	encounter
R	ClinicalImpression	encounter
R	Communication	encounter
R	CommunicationRequest	encounter
R	Composition	encounter
R	Condition	encounter
R	DeviceRequest	encounter
R	DiagnosticReport	encounter
R	DocumentManifest	related-ref
R	DocumentReference	encounter
R	Encounter	{def}
R	ExplanationOfBenefit	encounter
R	Media	encounter
R	MedicationAdministration	context
R	MedicationRequest	encounter
R	NutritionOrder	encounter
R	Observation	encounter
R	Procedure	encounter
R	QuestionnaireResponse	encounter
R	RequestGroup	encounter
R	ServiceRequest	encounter
R	VisionPrescription	encounter
C	Patient	http://hl7.org/fhir/CompartmentDefinition/patient
R	Account	subject
R	AdverseEvent	subject
R	AllergyIntolerance	patient	recorder	asserter
R	Appointment	actor
R	AppointmentResponse	actor
R	AuditEvent	patient
R	Basic	patient	author
R	BodyStructure	patient
R	CarePlan	patient	performer
R	CareTeam	patient	participant
R	ChargeItem	subject
R	Claim	patient	payee
R	ClaimResponse	patient
R	ClinicalImpression	subject
R	Communication	subject	sender	recipient
R	CommunicationRequest	subject	sender	recipient	requester
R	Composition	subject	author	attester
R	Condition	patient	asserter
R	Consent	patient
R	Coverage	policy-holder	subscriber	beneficiary	payor
R	CoverageEligibilityRequest	patient
R	CoverageEligibilityResponse	patient
R	DetectedIssue	patient
R	DeviceRequest	subject	performer
R	DeviceUseStatement	subject
R	DiagnosticReport	subject
R	DocumentManifest	subject	author	recipient
R	DocumentReference	subject	author
R	Encounter	patient
R	EnrollmentRequest	subject
R	EpisodeOfCare	patient
R	ExplanationOfBenefit	patient	payee
R	FamilyMemberHistory	patient
R	Flag	patient
R	Goal	patient
R	Group	member
R	ImagingStudy	patient
R	Immunization	patient
R	ImmunizationEvaluation	patient
R	ImmunizationRecommendation	patient
R	Invoice	subject	patient	recipient
R	List	subject	source
R	MeasureReport	patient
R	Media	subject
R	MedicationAdministration	patient	performer	subject
R	MedicationDispense	subject	patient	receiver
R	MedicationRequest	subject
R	MedicationStatement	subject
R	MolecularSequence	patient
R	NutritionOrder	patient
R	Observation	subject	performer
R	Patient	link
R	Person	patient
R	Procedure	patient	performer
R	Provenance	patient
R	QuestionnaireResponse	subject	author
R	RelatedPerson	patient
R	RequestGroup	subject	participant
R	ResearchSubject	individual
R	RiskAssessment	subject
R	Schedule	actor
R	ServiceRequest	subject	performer
R	Specimen	subject
R	SupplyDelivery	patient
R	SupplyRequest	subject
R	VisionPrescription	patient
C	Practitioner	http://hl7.org/fhir/CompartmentDefinition/practitioner
R	Account	subject
R	AdverseEvent	recorder
R	AllergyIntolerance	recorder	asserter
R	Appointment	actor
R	AppointmentResponse	actor
R	AuditEvent	agent
R	Basic	author
R	CarePlan	performer
R	CareTeam	participant
R	ChargeItem	enterer	performer-actor
R	Claim	enterer	provider	payee	care-team
R	ClaimResponse	requestor
R	ClinicalImpression	assessor
R	Communication	sender	recipient
R	CommunicationRequest	sender	recipient	requester
R	Composition	subject	author	attester
R	Condition	asserter
R	CoverageEligibilityRequest	enterer	provider
R	CoverageEligibilityResponse	requestor
R	DetectedIssue	author
R	DeviceRequest	requester	performer
R	DiagnosticReport	performer
R	DocumentManifest	subject	author	recipient
R	DocumentReference	subject	author	authenticator
R	Encounter	practitioner	participant
R	EpisodeOfCare	care-manager
R	ExplanationOfBenefit	enterer	provider	payee	care-team
R	Flag	author
R	Group	member
R	Immunization	performer
R	Invoice	participant
R	Linkage	author
R	List	source
R	Media	subject	operator
R	MedicationAdministration	performer
R	MedicationDispense	performer	receiver
R	MedicationRequest	requester
R	MedicationStatement	source
R	MessageHeader	receiver	author	responsible	enterer
R	NutritionOrder	provider
R	Observation	performer
R	Patient	general-practitioner
R	PaymentNotice	provider
R	PaymentReconciliation	requestor
R	Person	practitioner
R	Practitioner	{def}
R	PractitionerRole	practitioner
R	Procedure	performer
R	Provenance	agent
R	QuestionnaireResponse	author	source
R	RequestGroup	participant	author
R	ResearchStudy	principalinvestigator
R	RiskAssessment	performer
R	Schedule	actor
R	ServiceRequest	performer	requester
R	Specimen	collector
R	SupplyDelivery	supplier	receiver
R	SupplyRequest	requester
R	VisionPrescription	prescriber
C	RelatedPerson	http://hl7.org/fhir/CompartmentDefinition/relatedPerson
R	AdverseEvent	recorder
R	AllergyIntolerance	asserter
R	Appointment	actor
R	AppointmentResponse	actor
R	Basic	author
R	CarePlan	performer
R	CareTeam	participant
R	ChargeItem	enterer	performer-actor
R	Claim	payee
R	Communication	sender	recipient
R	CommunicationRequest	sender	recipient	requester
R	Composition	author
R	Condition	asserter
R	Coverage	policy-holder	subscriber	payor
R	DocumentManifest	author	recipient
R	DocumentReference	author
R	Encounter	participant
R	ExplanationOfBenefit	payee
R	Invoice	recipient
R	MedicationAdministration	performer
R	MedicationStatement	source
R	Observation	performer
R	Patient	link
R	Person	link
R	Procedure	performer
R	Provenance	agent
R	QuestionnaireResponse	author	source
R	RelatedPerson	{def}
R	RequestGroup	participant
R	Schedule	actor
R	ServiceRequest	performer
R	SupplyRequest	requester
"""##
}
