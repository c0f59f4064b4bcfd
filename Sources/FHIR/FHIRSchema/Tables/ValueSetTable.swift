// Written by Tables/generate.py; not edited by hand.
// swift-format-ignore-file

/// The value sets of the required bindings of R4 4.0.1.
/// - `V name url`: a value set.
/// - `S system code...`: its codes from one system; none if R4 does not list them.
enum ValueSetTable {
    static let text: StaticString = ##"""
V	FHIR-version	http://hl7.org/fhir/ValueSet/FHIR-version
S	http://hl7.org/fhir/FHIR-version	0.01	0.05	0.06	0.11	0.0.80	0.0.81	0.0.82	0.4.0	0.5.0	1.0.0	1.0.1	1.0.2	1.1.0	1.4.0	1.6.0	1.8.0	3.0.0	3.0.1	3.3.0	3.5.0	4.0.0	4.0.1
V	account-status	http://hl7.org/fhir/ValueSet/account-status
S	http://hl7.org/fhir/account-status	active	inactive	entered-in-error	on-hold	unknown
V	action-cardinality-behavior	http://hl7.org/fhir/ValueSet/action-cardinality-behavior
S	http://hl7.org/fhir/action-cardinality-behavior	single	multiple
V	action-condition-kind	http://hl7.org/fhir/ValueSet/action-condition-kind
S	http://hl7.org/fhir/action-condition-kind	applicability	start	stop
V	action-grouping-behavior	http://hl7.org/fhir/ValueSet/action-grouping-behavior
S	http://hl7.org/fhir/action-grouping-behavior	visual-group	logical-group	sentence-group
V	action-participant-type	http://hl7.org/fhir/ValueSet/action-participant-type
S	http://hl7.org/fhir/action-participant-type	patient	practitioner	related-person	device
V	action-precheck-behavior	http://hl7.org/fhir/ValueSet/action-precheck-behavior
S	http://hl7.org/fhir/action-precheck-behavior	yes	no
V	action-relationship-type	http://hl7.org/fhir/ValueSet/action-relationship-type
S	http://hl7.org/fhir/action-relationship-type	before-start	before	before-end	concurrent-with-start	concurrent	concurrent-with-end	after-start	after	after-end
V	action-required-behavior	http://hl7.org/fhir/ValueSet/action-required-behavior
S	http://hl7.org/fhir/action-required-behavior	must	could	must-unless-documented
V	action-selection-behavior	http://hl7.org/fhir/ValueSet/action-selection-behavior
S	http://hl7.org/fhir/action-selection-behavior	any	all	all-or-none	exactly-one	at-most-one	one-or-more
V	address-type	http://hl7.org/fhir/ValueSet/address-type
S	http://hl7.org/fhir/address-type	postal	physical	both
V	address-use	http://hl7.org/fhir/ValueSet/address-use
S	http://hl7.org/fhir/address-use	home	work	temp	old	billing
V	administrative-gender	http://hl7.org/fhir/ValueSet/administrative-gender
S	http://hl7.org/fhir/administrative-gender	male	female	other	unknown
V	adverse-event-actuality	http://hl7.org/fhir/ValueSet/adverse-event-actuality
S	http://hl7.org/fhir/adverse-event-actuality	actual	potential
V	adverse-event-outcome	http://hl7.org/fhir/ValueSet/adverse-event-outcome
S	http://terminology.hl7.org/CodeSystem/adverse-event-outcome	resolved	recovering	ongoing	resolvedWithSequelae	fatal	unknown
V	adverse-event-severity	http://hl7.org/fhir/ValueSet/adverse-event-severity
S	http://terminology.hl7.org/CodeSystem/adverse-event-severity	mild	moderate	severe
V	all-types	http://hl7.org/fhir/ValueSet/all-types
S	http://hl7.org/fhir/data-types	Address	Age	Annotation	Attachment	BackboneElement	CodeableConcept	Coding	ContactDetail	ContactPoint	Contributor	Count	DataRequirement	Distance	Dosage	Duration	Element	ElementDefinition	Expression	Extension	HumanName	Identifier	MarketingStatus	Meta	Money	MoneyQuantity	Narrative	ParameterDefinition	Period	Population	ProdCharacteristic	ProductShelfLife	Quantity	Range	Ratio	Reference	RelatedArtifact	SampledData	Signature	SimpleQuantity	SubstanceAmount	Timing	TriggerDefinition	UsageContext	base64Binary	boolean	canonical	code	date	dateTime	decimal	id	instant	integer	markdown	oid	positiveInt	string	time	unsignedInt	uri	url	uuid	xhtml
S	http://hl7.org/fhir/resource-types	Account	ActivityDefinition	AdverseEvent	AllergyIntolerance	Appointment	AppointmentResponse	AuditEvent	Basic	Binary	BiologicallyDerivedProduct	BodyStructure	Bundle	CapabilityStatement	CarePlan	CareTeam	CatalogEntry	ChargeItem	ChargeItemDefinition	Claim	ClaimResponse	ClinicalImpression	CodeSystem	Communication	CommunicationRequest	CompartmentDefinition	Composition	ConceptMap	Condition	Consent	Contract	Coverage	CoverageEligibilityRequest	CoverageEligibilityResponse	DetectedIssue	Device	DeviceDefinition	DeviceMetric	DeviceRequest	DeviceUseStatement	DiagnosticReport	DocumentManifest	DocumentReference	DomainResource	EffectEvidenceSynthesis	Encounter	Endpoint	EnrollmentRequest	EnrollmentResponse	EpisodeOfCare	EventDefinition	Evidence	EvidenceVariable	ExampleScenario	ExplanationOfBenefit	FamilyMemberHistory	Flag	Goal	GraphDefinition	Group	GuidanceResponse	HealthcareService	ImagingStudy	Immunization	ImmunizationEvaluation	ImmunizationRecommendation	ImplementationGuide	InsurancePlan	Invoice	Library	Linkage	List	Location	Measure	MeasureReport	Media	Medication	MedicationAdministration	MedicationDispense	MedicationKnowledge	MedicationRequest	MedicationStatement	MedicinalProduct	MedicinalProductAuthorization	MedicinalProductContraindication	MedicinalProductIndication	MedicinalProductIngredient	MedicinalProductInteraction	MedicinalProductManufactured	MedicinalProductPackaged	MedicinalProductPharmaceutical	MedicinalProductUndesirableEffect	MessageDefinition	MessageHeader	MolecularSequence	NamingSystem	NutritionOrder	Observation	ObservationDefinition	OperationDefinition	OperationOutcome	Organization	OrganizationAffiliation	Parameters	Patient	PaymentNotice	PaymentReconciliation	Person	PlanDefinition	Practitioner	PractitionerRole	Procedure	Provenance	Questionnaire	QuestionnaireResponse	RelatedPerson	RequestGroup	ResearchDefinition	ResearchElementDefinition	ResearchStudy	ResearchSubject	Resource	RiskAssessment	RiskEvidenceSynthesis	Schedule	SearchParameter	ServiceRequest	Slot	Specimen	SpecimenDefinition	StructureDefinition	StructureMap	Subscription	Substance	SubstanceNucleicAcid	SubstancePolymer	SubstanceProtein	SubstanceReferenceInformation	SubstanceSourceMaterial	SubstanceSpecification	SupplyDelivery	SupplyRequest	Task	TerminologyCapabilities	TestReport	TestScript	ValueSet	VerificationResult	VisionPrescription
S	http://hl7.org/fhir/abstract-types	Type	Any
V	allergy-intolerance-category	http://hl7.org/fhir/ValueSet/allergy-intolerance-category
S	http://hl7.org/fhir/allergy-intolerance-category	food	medication	environment	biologic
V	allergy-intolerance-criticality	http://hl7.org/fhir/ValueSet/allergy-intolerance-criticality
S	http://hl7.org/fhir/allergy-intolerance-criticality	low	high	unable-to-assess
V	allergy-intolerance-type	http://hl7.org/fhir/ValueSet/allergy-intolerance-type
S	http://hl7.org/fhir/allergy-intolerance-type	allergy	intolerance
V	allergyintolerance-clinical	http://hl7.org/fhir/ValueSet/allergyintolerance-clinical
S	http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical	active	inactive	resolved
V	allergyintolerance-verification	http://hl7.org/fhir/ValueSet/allergyintolerance-verification
S	http://terminology.hl7.org/CodeSystem/allergyintolerance-verification	unconfirmed	confirmed	refuted	entered-in-error
V	appointmentstatus	http://hl7.org/fhir/ValueSet/appointmentstatus
S	http://hl7.org/fhir/appointmentstatus	proposed	pending	booked	arrived	fulfilled	cancelled	noshow	entered-in-error	checked-in	waitlist
V	assert-direction-codes	http://hl7.org/fhir/ValueSet/assert-direction-codes
S	http://hl7.org/fhir/assert-direction-codes	response	request
V	assert-operator-codes	http://hl7.org/fhir/ValueSet/assert-operator-codes
S	http://hl7.org/fhir/assert-operator-codes	equals	notEquals	in	notIn	greaterThan	lessThan	empty	notEmpty	contains	notContains	eval
V	assert-response-code-types	http://hl7.org/fhir/ValueSet/assert-response-code-types
S	http://hl7.org/fhir/assert-response-code-types	okay	created	noContent	notModified	bad	forbidden	notFound	methodNotAllowed	conflict	gone	preconditionFailed	unprocessable
V	audit-event-action	http://hl7.org/fhir/ValueSet/audit-event-action
S	http://hl7.org/fhir/audit-event-action	C	R	U	D	E
V	audit-event-outcome	http://hl7.org/fhir/ValueSet/audit-event-outcome
S	http://hl7.org/fhir/audit-event-outcome	0	4	8	12
V	binding-strength	http://hl7.org/fhir/ValueSet/binding-strength
S	http://hl7.org/fhir/binding-strength	required	extensible	preferred	example
V	bundle-type	http://hl7.org/fhir/ValueSet/bundle-type
S	http://hl7.org/fhir/bundle-type	document	message	transaction	transaction-response	batch	batch-response	history	searchset	collection
V	capability-statement-kind	http://hl7.org/fhir/ValueSet/capability-statement-kind
S	http://hl7.org/fhir/capability-statement-kind	instance	capability	requirements
V	care-plan-activity-kind	http://hl7.org/fhir/ValueSet/care-plan-activity-kind
S	http://hl7.org/fhir/resource-types	Appointment	CommunicationRequest	DeviceRequest	MedicationRequest	NutritionOrder	Task	ServiceRequest	VisionPrescription
V	care-plan-activity-status	http://hl7.org/fhir/ValueSet/care-plan-activity-status
S	http://hl7.org/fhir/care-plan-activity-status	not-started	scheduled	in-progress	on-hold	completed	cancelled	stopped	unknown	entered-in-error
V	care-plan-intent	http://hl7.org/fhir/ValueSet/care-plan-intent
S	http://hl7.org/fhir/request-intent	proposal	plan	order	option
V	care-team-status	http://hl7.org/fhir/ValueSet/care-team-status
S	http://hl7.org/fhir/care-team-status	proposed	active	suspended	inactive	entered-in-error
V	chargeitem-status	http://hl7.org/fhir/ValueSet/chargeitem-status
S	http://hl7.org/fhir/chargeitem-status	planned	billable	not-billable	aborted	billed	entered-in-error	unknown
V	claim-use	http://hl7.org/fhir/ValueSet/claim-use
S	http://hl7.org/fhir/claim-use	claim	preauthorization	predetermination
V	clinicalimpression-status	http://hl7.org/fhir/ValueSet/clinicalimpression-status
S	http://hl7.org/fhir/event-status	in-progress	completed	entered-in-error
V	code-search-support	http://hl7.org/fhir/ValueSet/code-search-support
S	http://hl7.org/fhir/code-search-support	explicit	all
V	codesystem-content-mode	http://hl7.org/fhir/ValueSet/codesystem-content-mode
S	http://hl7.org/fhir/codesystem-content-mode	not-present	example	fragment	complete	supplement
V	codesystem-hierarchy-meaning	http://hl7.org/fhir/ValueSet/codesystem-hierarchy-meaning
S	http://hl7.org/fhir/codesystem-hierarchy-meaning	grouped-by	is-a	part-of	classified-with
V	compartment-type	http://hl7.org/fhir/ValueSet/compartment-type
S	http://hl7.org/fhir/compartment-type	Patient	Encounter	RelatedPerson	Practitioner	Device
V	composition-attestation-mode	http://hl7.org/fhir/ValueSet/composition-attestation-mode
S	http://hl7.org/fhir/composition-attestation-mode	personal	professional	legal	official
V	composition-status	http://hl7.org/fhir/ValueSet/composition-status
S	http://hl7.org/fhir/composition-status	preliminary	final	amended	entered-in-error
V	concept-map-equivalence	http://hl7.org/fhir/ValueSet/concept-map-equivalence
S	http://hl7.org/fhir/concept-map-equivalence	relatedto	equivalent	equal	wider	subsumes	narrower	specializes	inexact	unmatched	disjoint
V	concept-property-type	http://hl7.org/fhir/ValueSet/concept-property-type
S	http://hl7.org/fhir/concept-property-type	code	Coding	string	integer	boolean	dateTime	decimal
V	conceptmap-unmapped-mode	http://hl7.org/fhir/ValueSet/conceptmap-unmapped-mode
S	http://hl7.org/fhir/conceptmap-unmapped-mode	provided	fixed	other-map
V	condition-clinical	http://hl7.org/fhir/ValueSet/condition-clinical
S	http://terminology.hl7.org/CodeSystem/condition-clinical	active	recurrence	relapse	inactive	remission	resolved
V	condition-ver-status	http://hl7.org/fhir/ValueSet/condition-ver-status
S	http://terminology.hl7.org/CodeSystem/condition-ver-status	unconfirmed	provisional	differential	confirmed	refuted	entered-in-error
V	conditional-delete-status	http://hl7.org/fhir/ValueSet/conditional-delete-status
S	http://hl7.org/fhir/conditional-delete-status	not-supported	single	multiple
V	conditional-read-status	http://hl7.org/fhir/ValueSet/conditional-read-status
S	http://hl7.org/fhir/conditional-read-status	not-supported	modified-since	not-match	full-support
V	consent-data-meaning	http://hl7.org/fhir/ValueSet/consent-data-meaning
S	http://hl7.org/fhir/consent-data-meaning	instance	related	dependents	authoredby
V	consent-provision-type	http://hl7.org/fhir/ValueSet/consent-provision-type
S	http://hl7.org/fhir/consent-provision-type	deny	permit
V	consent-state-codes	http://hl7.org/fhir/ValueSet/consent-state-codes
S	http://hl7.org/fhir/consent-state-codes	draft	proposed	active	rejected	inactive	entered-in-error
V	constraint-severity	http://hl7.org/fhir/ValueSet/constraint-severity
S	http://hl7.org/fhir/constraint-severity	error	warning
V	contact-point-system	http://hl7.org/fhir/ValueSet/contact-point-system
S	http://hl7.org/fhir/contact-point-system	phone	fax	email	pager	url	sms	other
V	contact-point-use	http://hl7.org/fhir/ValueSet/contact-point-use
S	http://hl7.org/fhir/contact-point-use	home	work	temp	old	mobile
V	contract-publicationstatus	http://hl7.org/fhir/ValueSet/contract-publicationstatus
S	http://hl7.org/fhir/contract-publicationstatus	amended	appended	cancelled	disputed	entered-in-error	executable	executed	negotiable	offered	policy	rejected	renewed	revoked	resolved	terminated
V	contract-status	http://hl7.org/fhir/ValueSet/contract-status
S	http://hl7.org/fhir/contract-status	amended	appended	cancelled	disputed	entered-in-error	executable	executed	negotiable	offered	policy	rejected	renewed	revoked	resolved	terminated
V	contributor-type	http://hl7.org/fhir/ValueSet/contributor-type
S	http://hl7.org/fhir/contributor-type	author	editor	reviewer	endorser
V	currencies	http://hl7.org/fhir/ValueSet/currencies
S	urn:iso:std:iso:4217
V	days-of-week	http://hl7.org/fhir/ValueSet/days-of-week
S	http://hl7.org/fhir/days-of-week	mon	tue	wed	thu	fri	sat	sun
V	defined-types	http://hl7.org/fhir/ValueSet/defined-types
S	http://hl7.org/fhir/data-types	Address	Age	Annotation	Attachment	BackboneElement	CodeableConcept	Coding	ContactDetail	ContactPoint	Contributor	Count	DataRequirement	Distance	Dosage	Duration	Element	ElementDefinition	Expression	Extension	HumanName	Identifier	MarketingStatus	Meta	Money	MoneyQuantity	Narrative	ParameterDefinition	Period	Population	ProdCharacteristic	ProductShelfLife	Quantity	Range	Ratio	Reference	RelatedArtifact	SampledData	Signature	SimpleQuantity	SubstanceAmount	Timing	TriggerDefinition	UsageContext	base64Binary	boolean	canonical	code	date	dateTime	decimal	id	instant	integer	markdown	oid	positiveInt	string	time	unsignedInt	uri	url	uuid	xhtml
S	http://hl7.org/fhir/resource-types	Account	ActivityDefinition	AdverseEvent	AllergyIntolerance	Appointment	AppointmentResponse	AuditEvent	Basic	Binary	BiologicallyDerivedProduct	BodyStructure	Bundle	CapabilityStatement	CarePlan	CareTeam	CatalogEntry	ChargeItem	ChargeItemDefinition	Claim	ClaimResponse	ClinicalImpression	CodeSystem	Communication	CommunicationRequest	CompartmentDefinition	Composition	ConceptMap	Condition	Consent	Contract	Coverage	CoverageEligibilityRequest	CoverageEligibilityResponse	DetectedIssue	Device	DeviceDefinition	DeviceMetric	DeviceRequest	DeviceUseStatement	DiagnosticReport	DocumentManifest	DocumentReference	DomainResource	EffectEvidenceSynthesis	Encounter	Endpoint	EnrollmentRequest	EnrollmentResponse	EpisodeOfCare	EventDefinition	Evidence	EvidenceVariable	ExampleScenario	ExplanationOfBenefit	FamilyMemberHistory	Flag	Goal	GraphDefinition	Group	GuidanceResponse	HealthcareService	ImagingStudy	Immunization	ImmunizationEvaluation	ImmunizationRecommendation	ImplementationGuide	InsurancePlan	Invoice	Library	Linkage	List	Location	Measure	MeasureReport	Media	Medication	MedicationAdministration	MedicationDispense	MedicationKnowledge	MedicationRequest	MedicationStatement	MedicinalProduct	MedicinalProductAuthorization	MedicinalProductContraindication	MedicinalProductIndication	MedicinalProductIngredient	MedicinalProductInteraction	MedicinalProductManufactured	MedicinalProductPackaged	MedicinalProductPharmaceutical	MedicinalProductUndesirableEffect	MessageDefinition	MessageHeader	MolecularSequence	NamingSystem	NutritionOrder	Observation	ObservationDefinition	OperationDefinition	OperationOutcome	Organization	OrganizationAffiliation	Parameters	Patient	PaymentNotice	PaymentReconciliation	Person	PlanDefinition	Practitioner	PractitionerRole	Procedure	Provenance	Questionnaire	QuestionnaireResponse	RelatedPerson	RequestGroup	ResearchDefinition	ResearchElementDefinition	ResearchStudy	ResearchSubject	Resource	RiskAssessment	RiskEvidenceSynthesis	Schedule	SearchParameter	ServiceRequest	Slot	Specimen	SpecimenDefinition	StructureDefinition	StructureMap	Subscription	Substance	SubstanceNucleicAcid	SubstancePolymer	SubstanceProtein	SubstanceReferenceInformation	SubstanceSourceMaterial	SubstanceSpecification	SupplyDelivery	SupplyRequest	Task	TerminologyCapabilities	TestReport	TestScript	ValueSet	VerificationResult	VisionPrescription
V	detectedissue-severity	http://hl7.org/fhir/ValueSet/detectedissue-severity
S	http://hl7.org/fhir/detectedissue-severity	high	moderate	low
V	device-nametype	http://hl7.org/fhir/ValueSet/device-nametype
S	http://hl7.org/fhir/device-nametype	udi-label-name	user-friendly-name	patient-reported-name	manufacturer-name	model-name	other
V	device-statement-status	http://hl7.org/fhir/ValueSet/device-statement-status
S	http://hl7.org/fhir/device-statement-status	active	completed	entered-in-error	intended	stopped	on-hold
V	device-status	http://hl7.org/fhir/ValueSet/device-status
S	http://hl7.org/fhir/device-status	active	inactive	entered-in-error	unknown
V	diagnostic-report-status	http://hl7.org/fhir/ValueSet/diagnostic-report-status
S	http://hl7.org/fhir/diagnostic-report-status	registered	partial	preliminary	final	amended	corrected	appended	cancelled	entered-in-error	unknown
V	discriminator-type	http://hl7.org/fhir/ValueSet/discriminator-type
S	http://hl7.org/fhir/discriminator-type	value	exists	pattern	type	profile
V	document-mode	http://hl7.org/fhir/ValueSet/document-mode
S	http://hl7.org/fhir/document-mode	producer	consumer
V	document-reference-status	http://hl7.org/fhir/ValueSet/document-reference-status
S	http://hl7.org/fhir/document-reference-status	current	superseded	entered-in-error
V	document-relationship-type	http://hl7.org/fhir/ValueSet/document-relationship-type
S	http://hl7.org/fhir/document-relationship-type	replaces	transforms	signs	appends
V	eligibilityrequest-purpose	http://hl7.org/fhir/ValueSet/eligibilityrequest-purpose
S	http://hl7.org/fhir/eligibilityrequest-purpose	auth-requirements	benefits	discovery	validation
V	eligibilityresponse-purpose	http://hl7.org/fhir/ValueSet/eligibilityresponse-purpose
S	http://hl7.org/fhir/eligibilityresponse-purpose	auth-requirements	benefits	discovery	validation
V	encounter-location-status	http://hl7.org/fhir/ValueSet/encounter-location-status
S	http://hl7.org/fhir/encounter-location-status	planned	active	reserved	completed
V	encounter-status	http://hl7.org/fhir/ValueSet/encounter-status
S	http://hl7.org/fhir/encounter-status	planned	arrived	triaged	in-progress	onleave	finished	cancelled	entered-in-error	unknown
V	endpoint-status	http://hl7.org/fhir/ValueSet/endpoint-status
S	http://hl7.org/fhir/endpoint-status	active	suspended	error	off	entered-in-error	test
V	episode-of-care-status	http://hl7.org/fhir/ValueSet/episode-of-care-status
S	http://hl7.org/fhir/episode-of-care-status	planned	waitlist	active	onhold	finished	cancelled	entered-in-error
V	event-capability-mode	http://hl7.org/fhir/ValueSet/event-capability-mode
S	http://hl7.org/fhir/event-capability-mode	sender	receiver
V	event-status	http://hl7.org/fhir/ValueSet/event-status
S	http://hl7.org/fhir/event-status	preparation	in-progress	not-done	on-hold	stopped	completed	entered-in-error	unknown
V	event-timing	http://hl7.org/fhir/ValueSet/event-timing
S	http://hl7.org/fhir/event-timing	MORN	MORN.early	MORN.late	NOON	AFT	AFT.early	AFT.late	EVE	EVE.early	EVE.late	NIGHT	PHS
S	http://terminology.hl7.org/CodeSystem/v3-TimingEvent	HS	WAKE	C	CM	CD	CV	AC	ACM	ACD	ACV	PC	PCM	PCD	PCV
V	examplescenario-actor-type	http://hl7.org/fhir/ValueSet/examplescenario-actor-type
S	http://hl7.org/fhir/examplescenario-actor-type	person	entity
V	explanationofbenefit-status	http://hl7.org/fhir/ValueSet/explanationofbenefit-status
S	http://hl7.org/fhir/explanationofbenefit-status	active	cancelled	draft	entered-in-error
V	exposure-state	http://hl7.org/fhir/ValueSet/exposure-state
S	http://hl7.org/fhir/exposure-state	exposure	exposure-alternative
V	extension-context-type	http://hl7.org/fhir/ValueSet/extension-context-type
S	http://hl7.org/fhir/extension-context-type	fhirpath	element	extension
V	filter-operator	http://hl7.org/fhir/ValueSet/filter-operator
S	http://hl7.org/fhir/filter-operator	=	is-a	descendent-of	is-not-a	regex	in	not-in	generalizes	exists
V	flag-status	http://hl7.org/fhir/ValueSet/flag-status
S	http://hl7.org/fhir/flag-status	active	inactive	entered-in-error
V	fm-status	http://hl7.org/fhir/ValueSet/fm-status
S	http://hl7.org/fhir/fm-status	active	cancelled	draft	entered-in-error
V	goal-status	http://hl7.org/fhir/ValueSet/goal-status
S	http://hl7.org/fhir/goal-status	proposed	planned	accepted	active	on-hold	completed	cancelled	entered-in-error	rejected
V	graph-compartment-rule	http://hl7.org/fhir/ValueSet/graph-compartment-rule
S	http://hl7.org/fhir/graph-compartment-rule	identical	matching	different	custom
V	graph-compartment-use	http://hl7.org/fhir/ValueSet/graph-compartment-use
S	http://hl7.org/fhir/graph-compartment-use	condition	requirement
V	group-measure	http://hl7.org/fhir/ValueSet/group-measure
S	http://hl7.org/fhir/group-measure	mean	median	mean-of-mean	mean-of-median	median-of-mean	median-of-median
V	group-type	http://hl7.org/fhir/ValueSet/group-type
S	http://hl7.org/fhir/group-type	person	animal	practitioner	device	medication	substance
V	guidance-response-status	http://hl7.org/fhir/ValueSet/guidance-response-status
S	http://hl7.org/fhir/guidance-response-status	success	data-requested	data-required	in-progress	failure	entered-in-error
V	guide-page-generation	http://hl7.org/fhir/ValueSet/guide-page-generation
S	http://hl7.org/fhir/guide-page-generation	html	markdown	xml	generated
V	guide-parameter-code	http://hl7.org/fhir/ValueSet/guide-parameter-code
S	http://hl7.org/fhir/guide-parameter-code	apply	path-resource	path-pages	path-tx-cache	expansion-parameter	rule-broken-links	generate-xml	generate-json	generate-turtle	html-template
V	history-status	http://hl7.org/fhir/ValueSet/history-status
S	http://hl7.org/fhir/history-status	partial	completed	entered-in-error	health-unknown
V	http-operations	http://hl7.org/fhir/ValueSet/http-operations
S	http://hl7.org/fhir/http-operations	delete	get	options	patch	post	put	head
V	http-verb	http://hl7.org/fhir/ValueSet/http-verb
S	http://hl7.org/fhir/http-verb	GET	HEAD	POST	PUT	DELETE	PATCH
V	identifier-use	http://hl7.org/fhir/ValueSet/identifier-use
S	http://hl7.org/fhir/identifier-use	usual	official	temp	secondary	old
V	identity-assuranceLevel	http://hl7.org/fhir/ValueSet/identity-assuranceLevel
S	http://hl7.org/fhir/identity-assuranceLevel	level1	level2	level3	level4
V	imagingstudy-status	http://hl7.org/fhir/ValueSet/imagingstudy-status
S	http://hl7.org/fhir/imagingstudy-status	registered	available	cancelled	entered-in-error	unknown
V	immunization-evaluation-status	http://hl7.org/fhir/ValueSet/immunization-evaluation-status
S	http://terminology.hl7.org/CodeSystem/medication-admin-status	completed	entered-in-error
V	immunization-status	http://hl7.org/fhir/ValueSet/immunization-status
S	http://hl7.org/fhir/event-status	completed	entered-in-error	not-done
V	insuranceplan-applicability	http://hl7.org/fhir/ValueSet/insuranceplan-applicability
S	http://terminology.hl7.org/CodeSystem/applicability	in-network	out-of-network	other
V	invoice-priceComponentType	http://hl7.org/fhir/ValueSet/invoice-priceComponentType
S	http://hl7.org/fhir/invoice-priceComponentType	base	surcharge	deduction	discount	tax	informational
V	invoice-status	http://hl7.org/fhir/ValueSet/invoice-status
S	http://hl7.org/fhir/invoice-status	draft	issued	balanced	cancelled	entered-in-error
V	issue-severity	http://hl7.org/fhir/ValueSet/issue-severity
S	http://hl7.org/fhir/issue-severity	fatal	error	warning	information
V	issue-type	http://hl7.org/fhir/ValueSet/issue-type
S	http://hl7.org/fhir/issue-type	invalid	structure	required	value	invariant	security	login	unknown	expired	forbidden	suppressed	processing	not-supported	duplicate	multiple-matches	not-found	deleted	too-long	code-invalid	extension	too-costly	business-rule	conflict	transient	lock-error	no-store	exception	timeout	incomplete	throttled	informational
V	item-type	http://hl7.org/fhir/ValueSet/item-type
S	http://hl7.org/fhir/item-type	group	display	boolean	decimal	integer	date	dateTime	time	string	text	url	choice	open-choice	attachment	reference	quantity
V	link-type	http://hl7.org/fhir/ValueSet/link-type
S	http://hl7.org/fhir/link-type	replaced-by	replaces	refer	seealso
V	linkage-type	http://hl7.org/fhir/ValueSet/linkage-type
S	http://hl7.org/fhir/linkage-type	source	alternate	historical
V	list-mode	http://hl7.org/fhir/ValueSet/list-mode
S	http://hl7.org/fhir/list-mode	working	snapshot	changes
V	list-status	http://hl7.org/fhir/ValueSet/list-status
S	http://hl7.org/fhir/list-status	current	retired	entered-in-error
V	location-mode	http://hl7.org/fhir/ValueSet/location-mode
S	http://hl7.org/fhir/location-mode	instance	kind
V	location-status	http://hl7.org/fhir/ValueSet/location-status
S	http://hl7.org/fhir/location-status	active	suspended	inactive
V	map-context-type	http://hl7.org/fhir/ValueSet/map-context-type
S	http://hl7.org/fhir/map-context-type	type	variable
V	map-group-type-mode	http://hl7.org/fhir/ValueSet/map-group-type-mode
S	http://hl7.org/fhir/map-group-type-mode	none	types	type-and-types
V	map-input-mode	http://hl7.org/fhir/ValueSet/map-input-mode
S	http://hl7.org/fhir/map-input-mode	source	target
V	map-model-mode	http://hl7.org/fhir/ValueSet/map-model-mode
S	http://hl7.org/fhir/map-model-mode	source	queried	target	produced
V	map-source-list-mode	http://hl7.org/fhir/ValueSet/map-source-list-mode
S	http://hl7.org/fhir/map-source-list-mode	first	not_first	last	not_last	only_one
V	map-target-list-mode	http://hl7.org/fhir/ValueSet/map-target-list-mode
S	http://hl7.org/fhir/map-target-list-mode	first	share	last	collate
V	map-transform	http://hl7.org/fhir/ValueSet/map-transform
S	http://hl7.org/fhir/map-transform	create	copy	truncate	escape	cast	append	translate	reference	dateOp	uuid	pointer	evaluate	cc	c	qty	id	cp
V	measure-improvement-notation	http://hl7.org/fhir/ValueSet/measure-improvement-notation
S	http://terminology.hl7.org/CodeSystem/measure-improvement-notation	increase	decrease
V	measure-report-status	http://hl7.org/fhir/ValueSet/measure-report-status
S	http://hl7.org/fhir/measure-report-status	complete	pending	error
V	measure-report-type	http://hl7.org/fhir/ValueSet/measure-report-type
S	http://hl7.org/fhir/measure-report-type	individual	subject-list	summary	data-collection
V	medication-admin-status	http://hl7.org/fhir/ValueSet/medication-admin-status
S	http://terminology.hl7.org/CodeSystem/medication-admin-status	in-progress	not-done	on-hold	completed	entered-in-error	stopped	unknown
V	medication-statement-status	http://hl7.org/fhir/ValueSet/medication-statement-status
S	http://hl7.org/fhir/CodeSystem/medication-statement-status	active	completed	entered-in-error	intended	stopped	on-hold	unknown	not-taken
V	medication-status	http://hl7.org/fhir/ValueSet/medication-status
S	http://hl7.org/fhir/CodeSystem/medication-status	active	inactive	entered-in-error
V	medicationdispense-status	http://hl7.org/fhir/ValueSet/medicationdispense-status
S	http://terminology.hl7.org/CodeSystem/medicationdispense-status	preparation	in-progress	cancelled	on-hold	completed	entered-in-error	stopped	declined	unknown
V	medicationknowledge-status	http://hl7.org/fhir/ValueSet/medicationknowledge-status
S	http://terminology.hl7.org/CodeSystem/medicationknowledge-status	active	inactive	entered-in-error
V	medicationrequest-intent	http://hl7.org/fhir/ValueSet/medicationrequest-intent
S	http://hl7.org/fhir/CodeSystem/medicationrequest-intent	proposal	plan	order	original-order	reflex-order	filler-order	instance-order	option
V	medicationrequest-status	http://hl7.org/fhir/ValueSet/medicationrequest-status
S	http://hl7.org/fhir/CodeSystem/medicationrequest-status	active	on-hold	cancelled	completed	entered-in-error	stopped	draft	unknown
V	message-significance-category	http://hl7.org/fhir/ValueSet/message-significance-category
S	http://hl7.org/fhir/message-significance-category	consequence	currency	notification
V	messageheader-response-request	http://hl7.org/fhir/ValueSet/messageheader-response-request
S	http://hl7.org/fhir/messageheader-response-request	always	on-error	never	on-success
V	metric-calibration-state	http://hl7.org/fhir/ValueSet/metric-calibration-state
S	http://hl7.org/fhir/metric-calibration-state	not-calibrated	calibration-required	calibrated	unspecified
V	metric-calibration-type	http://hl7.org/fhir/ValueSet/metric-calibration-type
S	http://hl7.org/fhir/metric-calibration-type	unspecified	offset	gain	two-point
V	metric-category	http://hl7.org/fhir/ValueSet/metric-category
S	http://hl7.org/fhir/metric-category	measurement	setting	calculation	unspecified
V	metric-color	http://hl7.org/fhir/ValueSet/metric-color
S	http://hl7.org/fhir/metric-color	black	red	green	yellow	blue	magenta	cyan	white
V	metric-operational-status	http://hl7.org/fhir/ValueSet/metric-operational-status
S	http://hl7.org/fhir/metric-operational-status	on	off	standby	entered-in-error
V	mimetypes	http://hl7.org/fhir/ValueSet/mimetypes
S	urn:ietf:bcp:13
V	name-use	http://hl7.org/fhir/ValueSet/name-use
S	http://hl7.org/fhir/name-use	usual	official	temp	nickname	anonymous	old	maiden
V	namingsystem-identifier-type	http://hl7.org/fhir/ValueSet/namingsystem-identifier-type
S	http://hl7.org/fhir/namingsystem-identifier-type	oid	uuid	uri	other
V	namingsystem-type	http://hl7.org/fhir/ValueSet/namingsystem-type
S	http://hl7.org/fhir/namingsystem-type	codesystem	identifier	root
V	narrative-status	http://hl7.org/fhir/ValueSet/narrative-status
S	http://hl7.org/fhir/narrative-status	generated	extensions	additional	empty
V	network-type	http://hl7.org/fhir/ValueSet/network-type
S	http://hl7.org/fhir/network-type	1	2	3	4	5
V	note-type	http://hl7.org/fhir/ValueSet/note-type
S	http://hl7.org/fhir/note-type	display	print	printoper
V	observation-range-category	http://hl7.org/fhir/ValueSet/observation-range-category
S	http://hl7.org/fhir/observation-range-category	reference	critical	absolute
V	observation-status	http://hl7.org/fhir/ValueSet/observation-status
S	http://hl7.org/fhir/observation-status	registered	preliminary	final	amended	corrected	cancelled	entered-in-error	unknown
V	operation-kind	http://hl7.org/fhir/ValueSet/operation-kind
S	http://hl7.org/fhir/operation-kind	operation	query
V	operation-parameter-use	http://hl7.org/fhir/ValueSet/operation-parameter-use
S	http://hl7.org/fhir/operation-parameter-use	in	out
V	orientation-type	http://hl7.org/fhir/ValueSet/orientation-type
S	http://hl7.org/fhir/orientation-type	sense	antisense
V	participantrequired	http://hl7.org/fhir/ValueSet/participantrequired
S	http://hl7.org/fhir/participantrequired	required	optional	information-only
V	participationstatus	http://hl7.org/fhir/ValueSet/participationstatus
S	http://hl7.org/fhir/participationstatus	accepted	declined	tentative	needs-action
V	permitted-data-type	http://hl7.org/fhir/ValueSet/permitted-data-type
S	http://hl7.org/fhir/permitted-data-type	Quantity	CodeableConcept	string	boolean	integer	Range	Ratio	SampledData	time	dateTime	Period
V	product-category	http://hl7.org/fhir/ValueSet/product-category
S	http://hl7.org/fhir/product-category	organ	tissue	fluid	cells	biologicalAgent
V	product-status	http://hl7.org/fhir/ValueSet/product-status
S	http://hl7.org/fhir/product-status	available	unavailable
V	product-storage-scale	http://hl7.org/fhir/ValueSet/product-storage-scale
S	http://hl7.org/fhir/product-storage-scale	farenheit	celsius	kelvin
V	property-representation	http://hl7.org/fhir/ValueSet/property-representation
S	http://hl7.org/fhir/property-representation	xmlAttr	xmlText	typeAttr	cdaText	xhtml
V	provenance-entity-role	http://hl7.org/fhir/ValueSet/provenance-entity-role
S	http://hl7.org/fhir/provenance-entity-role	derivation	revision	quotation	source	removal
V	publication-status	http://hl7.org/fhir/ValueSet/publication-status
S	http://hl7.org/fhir/publication-status	draft	active	retired	unknown
V	quality-type	http://hl7.org/fhir/ValueSet/quality-type
S	http://hl7.org/fhir/quality-type	indel	snp	unknown
V	quantity-comparator	http://hl7.org/fhir/ValueSet/quantity-comparator
S	http://hl7.org/fhir/quantity-comparator	<	<=	>=	>
V	questionnaire-answers-status	http://hl7.org/fhir/ValueSet/questionnaire-answers-status
S	http://hl7.org/fhir/questionnaire-answers-status	in-progress	completed	amended	entered-in-error	stopped
V	questionnaire-enable-behavior	http://hl7.org/fhir/ValueSet/questionnaire-enable-behavior
S	http://hl7.org/fhir/questionnaire-enable-behavior	all	any
V	questionnaire-enable-operator	http://hl7.org/fhir/ValueSet/questionnaire-enable-operator
S	http://hl7.org/fhir/questionnaire-enable-operator	exists	=	!=	>	<	>=	<=
V	reaction-event-severity	http://hl7.org/fhir/ValueSet/reaction-event-severity
S	http://hl7.org/fhir/reaction-event-severity	mild	moderate	severe
V	reference-handling-policy	http://hl7.org/fhir/ValueSet/reference-handling-policy
S	http://hl7.org/fhir/reference-handling-policy	literal	logical	resolves	enforced	local
V	reference-version-rules	http://hl7.org/fhir/ValueSet/reference-version-rules
S	http://hl7.org/fhir/reference-version-rules	either	independent	specific
V	related-artifact-type	http://hl7.org/fhir/ValueSet/related-artifact-type
S	http://hl7.org/fhir/related-artifact-type	documentation	justification	citation	predecessor	successor	derived-from	depends-on	composed-of
V	relation-type	http://hl7.org/fhir/ValueSet/relation-type
S	http://hl7.org/fhir/relation-type	triggers	is-replaced-by
V	remittance-outcome	http://hl7.org/fhir/ValueSet/remittance-outcome
S	http://hl7.org/fhir/remittance-outcome	queued	complete	error	partial
V	report-action-result-codes	http://hl7.org/fhir/ValueSet/report-action-result-codes
S	http://hl7.org/fhir/report-action-result-codes	pass	skip	fail	warning	error
V	report-participant-type	http://hl7.org/fhir/ValueSet/report-participant-type
S	http://hl7.org/fhir/report-participant-type	test-engine	client	server
V	report-result-codes	http://hl7.org/fhir/ValueSet/report-result-codes
S	http://hl7.org/fhir/report-result-codes	pass	fail	pending
V	report-status-codes	http://hl7.org/fhir/ValueSet/report-status-codes
S	http://hl7.org/fhir/report-status-codes	completed	in-progress	waiting	stopped	entered-in-error
V	repository-type	http://hl7.org/fhir/ValueSet/repository-type
S	http://hl7.org/fhir/repository-type	directlink	openapi	login	oauth	other
V	request-intent	http://hl7.org/fhir/ValueSet/request-intent
S	http://hl7.org/fhir/request-intent	proposal	plan	directive	order	original-order	reflex-order	filler-order	instance-order	option
V	request-priority	http://hl7.org/fhir/ValueSet/request-priority
S	http://hl7.org/fhir/request-priority	routine	urgent	asap	stat
V	request-resource-types	http://hl7.org/fhir/ValueSet/request-resource-types
S	http://hl7.org/fhir/request-resource-types	Appointment	AppointmentResponse	CarePlan	Claim	CommunicationRequest	Contract	DeviceRequest	EnrollmentRequest	ImmunizationRecommendation	MedicationRequest	NutritionOrder	ServiceRequest	SupplyRequest	Task	VisionPrescription
V	request-status	http://hl7.org/fhir/ValueSet/request-status
S	http://hl7.org/fhir/request-status	draft	active	on-hold	revoked	completed	entered-in-error	unknown
V	research-element-type	http://hl7.org/fhir/ValueSet/research-element-type
S	http://hl7.org/fhir/research-element-type	population	exposure	outcome
V	research-study-status	http://hl7.org/fhir/ValueSet/research-study-status
S	http://hl7.org/fhir/research-study-status	active	administratively-completed	approved	closed-to-accrual	closed-to-accrual-and-intervention	completed	disapproved	in-review	temporarily-closed-to-accrual	temporarily-closed-to-accrual-and-intervention	withdrawn
V	research-subject-status	http://hl7.org/fhir/ValueSet/research-subject-status
S	http://hl7.org/fhir/research-subject-status	candidate	eligible	follow-up	ineligible	not-registered	off-study	on-study	on-study-intervention	on-study-observation	pending-on-study	potential-candidate	screening	withdrawn
V	resource-aggregation-mode	http://hl7.org/fhir/ValueSet/resource-aggregation-mode
S	http://hl7.org/fhir/resource-aggregation-mode	contained	referenced	bundled
V	resource-slicing-rules	http://hl7.org/fhir/ValueSet/resource-slicing-rules
S	http://hl7.org/fhir/resource-slicing-rules	closed	open	openAtEnd
V	resource-types	http://hl7.org/fhir/ValueSet/resource-types
S	http://hl7.org/fhir/resource-types	Account	ActivityDefinition	AdverseEvent	AllergyIntolerance	Appointment	AppointmentResponse	AuditEvent	Basic	Binary	BiologicallyDerivedProduct	BodyStructure	Bundle	CapabilityStatement	CarePlan	CareTeam	CatalogEntry	ChargeItem	ChargeItemDefinition	Claim	ClaimResponse	ClinicalImpression	CodeSystem	Communication	CommunicationRequest	CompartmentDefinition	Composition	ConceptMap	Condition	Consent	Contract	Coverage	CoverageEligibilityRequest	CoverageEligibilityResponse	DetectedIssue	Device	DeviceDefinition	DeviceMetric	DeviceRequest	DeviceUseStatement	DiagnosticReport	DocumentManifest	DocumentReference	DomainResource	EffectEvidenceSynthesis	Encounter	Endpoint	EnrollmentRequest	EnrollmentResponse	EpisodeOfCare	EventDefinition	Evidence	EvidenceVariable	ExampleScenario	ExplanationOfBenefit	FamilyMemberHistory	Flag	Goal	GraphDefinition	Group	GuidanceResponse	HealthcareService	ImagingStudy	Immunization	ImmunizationEvaluation	ImmunizationRecommendation	ImplementationGuide	InsurancePlan	Invoice	Library	Linkage	List	Location	Measure	MeasureReport	Media	Medication	MedicationAdministration	MedicationDispense	MedicationKnowledge	MedicationRequest	MedicationStatement	MedicinalProduct	MedicinalProductAuthorization	MedicinalProductContraindication	MedicinalProductIndication	MedicinalProductIngredient	MedicinalProductInteraction	MedicinalProductManufactured	MedicinalProductPackaged	MedicinalProductPharmaceutical	MedicinalProductUndesirableEffect	MessageDefinition	MessageHeader	MolecularSequence	NamingSystem	NutritionOrder	Observation	ObservationDefinition	OperationDefinition	OperationOutcome	Organization	OrganizationAffiliation	Parameters	Patient	PaymentNotice	PaymentReconciliation	Person	PlanDefinition	Practitioner	PractitionerRole	Procedure	Provenance	Questionnaire	QuestionnaireResponse	RelatedPerson	RequestGroup	ResearchDefinition	ResearchElementDefinition	ResearchStudy	ResearchSubject	Resource	RiskAssessment	RiskEvidenceSynthesis	Schedule	SearchParameter	ServiceRequest	Slot	Specimen	SpecimenDefinition	StructureDefinition	StructureMap	Subscription	Substance	SubstanceNucleicAcid	SubstancePolymer	SubstanceProtein	SubstanceReferenceInformation	SubstanceSourceMaterial	SubstanceSpecification	SupplyDelivery	SupplyRequest	Task	TerminologyCapabilities	TestReport	TestScript	ValueSet	VerificationResult	VisionPrescription
V	response-code	http://hl7.org/fhir/ValueSet/response-code
S	http://hl7.org/fhir/response-code	ok	transient-error	fatal-error
V	restful-capability-mode	http://hl7.org/fhir/ValueSet/restful-capability-mode
S	http://hl7.org/fhir/restful-capability-mode	client	server
V	search-comparator	http://hl7.org/fhir/ValueSet/search-comparator
S	http://hl7.org/fhir/search-comparator	eq	ne	gt	lt	ge	le	sa	eb	ap
V	search-entry-mode	http://hl7.org/fhir/ValueSet/search-entry-mode
S	http://hl7.org/fhir/search-entry-mode	match	include	outcome
V	search-modifier-code	http://hl7.org/fhir/ValueSet/search-modifier-code
S	http://hl7.org/fhir/search-modifier-code	missing	exact	contains	not	text	in	not-in	below	above	type	identifier	ofType
V	search-param-type	http://hl7.org/fhir/ValueSet/search-param-type
S	http://hl7.org/fhir/search-param-type	number	date	string	token	reference	composite	quantity	uri	special
V	search-xpath-usage	http://hl7.org/fhir/ValueSet/search-xpath-usage
S	http://hl7.org/fhir/search-xpath-usage	normal	phonetic	nearby	distance	other
V	sequence-type	http://hl7.org/fhir/ValueSet/sequence-type
S	http://hl7.org/fhir/sequence-type	aa	dna	rna
V	slotstatus	http://hl7.org/fhir/ValueSet/slotstatus
S	http://hl7.org/fhir/slotstatus	busy	free	busy-unavailable	busy-tentative	entered-in-error
V	sort-direction	http://hl7.org/fhir/ValueSet/sort-direction
S	http://hl7.org/fhir/sort-direction	ascending	descending
V	spdx-license	http://hl7.org/fhir/ValueSet/spdx-license
S	http://hl7.org/fhir/spdx-license	not-open-source	0BSD	AAL	Abstyles	Adobe-2006	Adobe-Glyph	ADSL	AFL-1.1	AFL-1.2	AFL-2.0	AFL-2.1	AFL-3.0	Afmparse	AGPL-1.0-only	AGPL-1.0-or-later	AGPL-3.0-only	AGPL-3.0-or-later	Aladdin	AMDPLPA	AML	AMPAS	ANTLR-PD	Apache-1.0	Apache-1.1	Apache-2.0	APAFML	APL-1.0	APSL-1.0	APSL-1.1	APSL-1.2	APSL-2.0	Artistic-1.0-cl8	Artistic-1.0-Perl	Artistic-1.0	Artistic-2.0	Bahyph	Barr	Beerware	BitTorrent-1.0	BitTorrent-1.1	Borceux	BSD-1-Clause	BSD-2-Clause-FreeBSD	BSD-2-Clause-NetBSD	BSD-2-Clause-Patent	BSD-2-Clause	BSD-3-Clause-Attribution	BSD-3-Clause-Clear	BSD-3-Clause-LBNL	BSD-3-Clause-No-Nuclear-License-2014	BSD-3-Clause-No-Nuclear-License	BSD-3-Clause-No-Nuclear-Warranty	BSD-3-Clause	BSD-4-Clause-UC	BSD-4-Clause	BSD-Protection	BSD-Source-Code	BSL-1.0	bzip2-1.0.5	bzip2-1.0.6	Caldera	CATOSL-1.1	CC-BY-1.0	CC-BY-2.0	CC-BY-2.5	CC-BY-3.0	CC-BY-4.0	CC-BY-NC-1.0	CC-BY-NC-2.0	CC-BY-NC-2.5	CC-BY-NC-3.0	CC-BY-NC-4.0	CC-BY-NC-ND-1.0	CC-BY-NC-ND-2.0	CC-BY-NC-ND-2.5	CC-BY-NC-ND-3.0	CC-BY-NC-ND-4.0	CC-BY-NC-SA-1.0	CC-BY-NC-SA-2.0	CC-BY-NC-SA-2.5	CC-BY-NC-SA-3.0	CC-BY-NC-SA-4.0	CC-BY-ND-1.0	CC-BY-ND-2.0	CC-BY-ND-2.5	CC-BY-ND-3.0	CC-BY-ND-4.0	CC-BY-SA-1.0	CC-BY-SA-2.0	CC-BY-SA-2.5	CC-BY-SA-3.0	CC-BY-SA-4.0	CC0-1.0	CDDL-1.0	CDDL-1.1	CDLA-Permissive-1.0	CDLA-Sharing-1.0	CECILL-1.0	CECILL-1.1	CECILL-2.0	CECILL-2.1	CECILL-B	CECILL-C	ClArtistic	CNRI-Jython	CNRI-Python-GPL-Compatible	CNRI-Python	Condor-1.1	CPAL-1.0	CPL-1.0	CPOL-1.02	Crossword	CrystalStacker	CUA-OPL-1.0	Cube	curl	D-FSL-1.0	diffmark	DOC	Dotseqn	DSDP	dvipdfm	ECL-1.0	ECL-2.0	EFL-1.0	EFL-2.0	eGenix	Entessa	EPL-1.0	EPL-2.0	ErlPL-1.1	EUDatagrid	EUPL-1.0	EUPL-1.1	EUPL-1.2	Eurosym	Fair	Frameworx-1.0	FreeImage	FSFAP	FSFUL	FSFULLR	FTL	GFDL-1.1-only	GFDL-1.1-or-later	GFDL-1.2-only	GFDL-1.2-or-later	GFDL-1.3-only	GFDL-1.3-or-later	Giftware	GL2PS	Glide	Glulxe	gnuplot	GPL-1.0-only	GPL-1.0-or-later	GPL-2.0-only	GPL-2.0-or-later	GPL-3.0-only	GPL-3.0-or-later	gSOAP-1.3b	HaskellReport	HPND	IBM-pibs	ICU	IJG	ImageMagick	iMatix	Imlib2	Info-ZIP	Intel-ACPI	Intel	Interbase-1.0	IPA	IPL-1.0	ISC	JasPer-2.0	JSON	LAL-1.2	LAL-1.3	Latex2e	Leptonica	LGPL-2.0-only	LGPL-2.0-or-later	LGPL-2.1-only	LGPL-2.1-or-later	LGPL-3.0-only	LGPL-3.0-or-later	LGPLLR	Libpng	libtiff	LiLiQ-P-1.1	LiLiQ-R-1.1	LiLiQ-Rplus-1.1	Linux-OpenIB	LPL-1.0	LPL-1.02	LPPL-1.0	LPPL-1.1	LPPL-1.2	LPPL-1.3a	LPPL-1.3c	MakeIndex	MirOS	MIT-0	MIT-advertising	MIT-CMU	MIT-enna	MIT-feh	MIT	MITNFA	Motosoto	mpich2	MPL-1.0	MPL-1.1	MPL-2.0-no-copyleft-exception	MPL-2.0	MS-PL	MS-RL	MTLL	Multics	Mup	NASA-1.3	Naumen	NBPL-1.0	NCSA	Net-SNMP	NetCDF	Newsletr	NGPL	NLOD-1.0	NLPL	Nokia	NOSL	Noweb	NPL-1.0	NPL-1.1	NPOSL-3.0	NRL	NTP	OCCT-PL	OCLC-2.0	ODbL-1.0	OFL-1.0	OFL-1.1	OGTSL	OLDAP-1.1	OLDAP-1.2	OLDAP-1.3	OLDAP-1.4	OLDAP-2.0.1	OLDAP-2.0	OLDAP-2.1	OLDAP-2.2.1	OLDAP-2.2.2	OLDAP-2.2	OLDAP-2.3	OLDAP-2.4	OLDAP-2.5	OLDAP-2.6	OLDAP-2.7	OLDAP-2.8	OML	OpenSSL	OPL-1.0	OSET-PL-2.1	OSL-1.0	OSL-1.1	OSL-2.0	OSL-2.1	OSL-3.0	PDDL-1.0	PHP-3.0	PHP-3.01	Plexus	PostgreSQL	psfrag	psutils	Python-2.0	Qhull	QPL-1.0	Rdisc	RHeCos-1.1	RPL-1.1	RPL-1.5	RPSL-1.0	RSA-MD	RSCPL	Ruby	SAX-PD	Saxpath	SCEA	Sendmail	SGI-B-1.0	SGI-B-1.1	SGI-B-2.0	SimPL-2.0	SISSL-1.2	SISSL	Sleepycat	SMLNJ	SMPPL	SNIA	Spencer-86	Spencer-94	Spencer-99	SPL-1.0	SugarCRM-1.1.3	SWL	TCL	TCP-wrappers	TMate	TORQUE-1.1	TOSL	Unicode-DFS-2015	Unicode-DFS-2016	Unicode-TOU	Unlicense	UPL-1.0	Vim	VOSTROM	VSL-1.0	W3C-19980720	W3C-20150513	W3C	Watcom-1.0	Wsuipa	WTFPL	X11	Xerox	XFree86-1.1	xinetd	Xnet	xpp	XSkat	YPL-1.0	YPL-1.1	Zed	Zend-2.0	Zimbra-1.3	Zimbra-1.4	zlib-acknowledgement	Zlib	ZPL-1.1	ZPL-2.0	ZPL-2.1
V	specimen-contained-preference	http://hl7.org/fhir/ValueSet/specimen-contained-preference
S	http://hl7.org/fhir/specimen-contained-preference	preferred	alternate
V	specimen-status	http://hl7.org/fhir/ValueSet/specimen-status
S	http://hl7.org/fhir/specimen-status	available	unavailable	unsatisfactory	entered-in-error
V	strand-type	http://hl7.org/fhir/ValueSet/strand-type
S	http://hl7.org/fhir/strand-type	watson	crick
V	structure-definition-kind	http://hl7.org/fhir/ValueSet/structure-definition-kind
S	http://hl7.org/fhir/structure-definition-kind	primitive-type	complex-type	resource	logical
V	subscription-channel-type	http://hl7.org/fhir/ValueSet/subscription-channel-type
S	http://hl7.org/fhir/subscription-channel-type	rest-hook	websocket	email	sms	message
V	subscription-status	http://hl7.org/fhir/ValueSet/subscription-status
S	http://hl7.org/fhir/subscription-status	requested	active	error	off
V	substance-status	http://hl7.org/fhir/ValueSet/substance-status
S	http://hl7.org/fhir/substance-status	active	inactive	entered-in-error
V	supplydelivery-status	http://hl7.org/fhir/ValueSet/supplydelivery-status
S	http://hl7.org/fhir/supplydelivery-status	in-progress	completed	abandoned	entered-in-error
V	supplydelivery-type	http://hl7.org/fhir/ValueSet/supplydelivery-type
S	http://terminology.hl7.org/CodeSystem/supply-item-type	medication	device
V	supplyrequest-status	http://hl7.org/fhir/ValueSet/supplyrequest-status
S	http://hl7.org/fhir/supplyrequest-status	draft	active	suspended	cancelled	completed	entered-in-error	unknown
V	system-restful-interaction	http://hl7.org/fhir/ValueSet/system-restful-interaction
S	http://hl7.org/fhir/restful-interaction	transaction	batch	search-system	history-system
V	task-intent	http://hl7.org/fhir/ValueSet/task-intent
S	http://hl7.org/fhir/task-intent	unknown
S	http://hl7.org/fhir/request-intent	proposal	plan	order	original-order	reflex-order	filler-order	instance-order	option
V	task-status	http://hl7.org/fhir/ValueSet/task-status
S	http://hl7.org/fhir/task-status	draft	requested	received	accepted	rejected	ready	cancelled	in-progress	on-hold	failed	completed	entered-in-error
V	trigger-type	http://hl7.org/fhir/ValueSet/trigger-type
S	http://hl7.org/fhir/trigger-type	named-event	periodic	data-changed	data-added	data-modified	data-removed	data-accessed	data-access-ended
V	type-derivation-rule	http://hl7.org/fhir/ValueSet/type-derivation-rule
S	http://hl7.org/fhir/type-derivation-rule	specialization	constraint
V	type-restful-interaction	http://hl7.org/fhir/ValueSet/type-restful-interaction
S	http://hl7.org/fhir/restful-interaction	read	vread	update	patch	delete	history-instance	history-type	create	search-type
V	ucum-units	http://hl7.org/fhir/ValueSet/ucum-units
S	http://unitsofmeasure.org
V	udi-entry-type	http://hl7.org/fhir/ValueSet/udi-entry-type
S	http://hl7.org/fhir/udi-entry-type	barcode	rfid	manual	card	self-reported	unknown
V	units-of-time	http://hl7.org/fhir/ValueSet/units-of-time
S	http://unitsofmeasure.org	s	min	h	d	wk	mo	a
V	variable-type	http://hl7.org/fhir/ValueSet/variable-type
S	http://hl7.org/fhir/variable-type	dichotomous	continuous	descriptive
V	verificationresult-status	http://hl7.org/fhir/ValueSet/verificationresult-status
S	http://hl7.org/fhir/CodeSystem/status	attested	validated	in-process	req-revalid	val-fail	reval-fail
V	versioning-policy	http://hl7.org/fhir/ValueSet/versioning-policy
S	http://hl7.org/fhir/versioning-policy	no-version	versioned	versioned-update
V	vision-base-codes	http://hl7.org/fhir/ValueSet/vision-base-codes
S	http://hl7.org/fhir/vision-base-codes	up	down	in	out
V	vision-eye-codes	http://hl7.org/fhir/ValueSet/vision-eye-codes
S	http://hl7.org/fhir/vision-eye-codes	right	left
V	LL379-9	http://loinc.org/vs/LL379-9
V	v3-ConfidentialityClassification	http://terminology.hl7.org/ValueSet/v3-ConfidentialityClassification
S	http://terminology.hl7.org/CodeSystem/v3-Confidentiality	U	L	M	N	R	V
"""##
}
