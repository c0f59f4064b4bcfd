// Written by Tables/generate.py; not edited by hand.
// swift-format-ignore-file

/// The types of R4 4.0.1, each after its base and without the parts that it inherits.
/// - `T name kind base abstract`: a type.
/// - `I key severity expression text`: an invariant of the last type.
/// - `E name flags types valueSet`: an element of the last type. Flags: `!` required,
///   `*` repeats, `s` summary, `m` modifier, `a` XML attribute, `r` content reference.
///   Spaces separate types; commas add the targets of a reference.
/// - `J key severity expression text`: an invariant of the last element.
enum TypeTable {
    static let text: StaticString = ##"""
T	Element	complex		abstract
I	ele-1	error	hasValue() or (children().count() > id.count())	All FHIR elements must have a @value or children
E	id	a	string
E	extension	*	Extension
T	Resource	resource		abstract
E	id	s	id
E	meta	s	Meta
E	implicitRules	sm	uri
E	language		code
T	Address	complex	Element
E	use	sm	code	address-use
E	type	s	code	address-type
E	text	s	string
E	line	*s	string
E	city	s	string
E	district	s	string
E	state	s	string
E	postalCode	s	string
E	country	s	string
E	period	s	Period
T	Annotation	complex	Element
E	author[x]	s	Reference,Practitioner,Patient,RelatedPerson,Organization string
E	time	s	dateTime
E	text	!s	markdown
T	Attachment	complex	Element
I	att-1	error	data.empty() or contentType.exists()	If the Attachment has data, it SHALL have a contentType
E	contentType	s	code	mimetypes
E	language	s	code
E	data		base64Binary
E	url	s	url
E	size	s	unsignedInt
E	hash	s	base64Binary
E	title	s	string
E	creation	s	dateTime
T	BackboneElement	complex	Element	abstract
E	modifierExtension	*sm	Extension
T	Binary	resource	Resource
E	contentType	!s	code	mimetypes
E	securityContext	s	Reference
E	data		base64Binary
T	Bundle	resource	Resource
I	bdl-1	error	total.empty() or (type = 'searchset') or (type = 'history')	total only when a search or history
I	bdl-2	error	entry.search.empty() or (type = 'searchset')	entry.search only when a search
I	bdl-3	error	entry.all(request.exists() = (%resource.type = 'batch' or %resource.type = 'transaction' or %resource.type = 'history'))	entry.request mandatory for batch/transaction/history, otherwise prohibited
I	bdl-4	error	entry.all(response.exists() = (%resource.type = 'batch-response' or %resource.type = 'transaction-response' or %resource.type = 'history'))	entry.response mandatory for batch-response/transaction-response/history, otherwise prohibited
I	bdl-7	error	(type = 'history') or entry.where(fullUrl.exists()).select(fullUrl&resource.meta.versionId).isDistinct()	FullUrl must be unique in a bundle, or else entries with the same fullUrl must have different meta.versionId (except in history bundles)
I	bdl-9	error	type = 'document' implies (identifier.system.exists() and identifier.value.exists())	A document must have an identifier with a system and a value
I	bdl-10	error	type = 'document' implies (timestamp.hasValue())	A document must have a date
I	bdl-11	error	type = 'document' implies entry.first().resource.is(Composition)	A document must have a Composition as the first resource
I	bdl-12	error	type = 'message' implies entry.first().resource.is(MessageHeader)	A message must have a MessageHeader as the first resource
E	identifier	s	Identifier
E	type	!s	code	bundle-type
E	timestamp	s	instant
E	total	s	unsignedInt
E	link	*s	Bundle.link
E	entry	*s	Bundle.entry
E	signature	s	Signature
T	Bundle.link	nested	BackboneElement
E	relation	!s	string
E	url	!s	uri
T	Bundle.entry	nested	BackboneElement
I	bdl-5	error	resource.exists() or request.exists() or response.exists()	must be a resource unless there's a request or response
I	bdl-8	error	fullUrl.contains('/_history/').not()	fullUrl cannot be a version specific reference
E	link	*sr	Bundle.link
E	fullUrl	s	uri
E	resource	s	Resource
E	search	s	Bundle.entry.search
E	request	s	Bundle.entry.request
E	response	s	Bundle.entry.response
T	Bundle.entry.search	nested	BackboneElement
E	mode	s	code	search-entry-mode
E	score	s	decimal
T	Bundle.entry.request	nested	BackboneElement
E	method	!s	code	http-verb
E	url	!s	uri
E	ifNoneMatch	s	string
E	ifModifiedSince	s	instant
E	ifMatch	s	string
E	ifNoneExist	s	string
T	Bundle.entry.response	nested	BackboneElement
E	status	!s	string
E	location	s	uri
E	etag	s	string
E	lastModified	s	instant
E	outcome	s	Resource
T	CodeableConcept	complex	Element
E	coding	*s	Coding
E	text	s	string
T	Coding	complex	Element
E	system	s	uri
E	version	s	string
E	code	s	code
E	display	s	string
E	userSelected	s	boolean
T	ContactDetail	complex	Element
E	name	s	string
E	telecom	*s	ContactPoint
T	ContactPoint	complex	Element
I	cpt-2	error	value.empty() or system.exists()	A system is required if a value is provided.
E	system	s	code	contact-point-system
E	value	s	string
E	use	sm	code	contact-point-use
E	rank	s	positiveInt
E	period	s	Period
T	Contributor	complex	Element
E	type	!s	code	contributor-type
E	name	!s	string
E	contact	*s	ContactDetail
T	DataRequirement	complex	Element
E	type	!s	code	all-types
E	profile	*s	canonical,StructureDefinition
E	subject[x]	s	CodeableConcept Reference,Group
E	mustSupport	*s	string
E	codeFilter	*s	DataRequirement.codeFilter
E	dateFilter	*s	DataRequirement.dateFilter
E	limit	s	positiveInt
E	sort	*s	DataRequirement.sort
T	DataRequirement.codeFilter	nested	Element
I	drq-1	error	path.exists() xor searchParam.exists()	Either a path or a searchParam must be provided, but not both
E	path	s	string
E	searchParam	s	string
E	valueSet	s	canonical,ValueSet
E	code	*s	Coding
T	DataRequirement.dateFilter	nested	Element
I	drq-2	error	path.exists() xor searchParam.exists()	Either a path or a searchParam must be provided, but not both
E	path	s	string
E	searchParam	s	string
E	value[x]	s	dateTime Period Duration
T	DataRequirement.sort	nested	Element
E	path	!s	string
E	direction	!s	code	sort-direction
T	DomainResource	resource	Resource	abstract
I	dom-2	error	contained.contained.empty()	If the resource is contained in another resource, it SHALL NOT contain nested Resources
I	dom-3	error	contained.where((('#'+id in (%resource.descendants().reference | %resource.descendants().as(canonical) | %resource.descendants().as(uri) | %resource.descendants().as(url))) or descendants().where(reference = '#').exists() or descendants().where(as(canonical) = '#').exists() or descendants().where(as(canonical) = '#').exists()).not()).trace('unmatched', id).empty()	If the resource is contained in another resource, it SHALL be referred to from elsewhere in the resource or SHALL refer to the containing resource
I	dom-4	error	contained.meta.versionId.empty() and contained.meta.lastUpdated.empty()	If a resource is contained in another resource, it SHALL NOT have a meta.versionId or a meta.lastUpdated
I	dom-5	error	contained.meta.security.empty()	If a resource is contained in another resource, it SHALL NOT have a security label
I	dom-6	warning	text.`div`.exists()	A resource should have narrative for robust management
E	text		Narrative
E	contained	*	Resource
E	extension	*	Extension
E	modifierExtension	*m	Extension
T	Expression	complex	Element
I	exp-1	error	expression.exists() or reference.exists()	An expression or a reference must be provided
E	description	s	string
E	name	s	id
E	language	!s	code
E	expression	s	string
E	reference	s	uri
T	Extension	complex	Element
I	ext-1	error	extension.exists() != value.exists()	Must have either extensions or value[x], not both
E	url	!a	uri
E	value[x]		base64Binary boolean canonical code date dateTime decimal id instant integer markdown oid positiveInt string time unsignedInt uri url uuid Address Age Annotation Attachment CodeableConcept Coding ContactPoint Count Distance Duration HumanName Identifier Money Period Quantity Range Ratio Reference SampledData Signature Timing ContactDetail Contributor DataRequirement Expression ParameterDefinition RelatedArtifact TriggerDefinition UsageContext Dosage Meta
T	HumanName	complex	Element
E	use	sm	code	name-use
E	text	s	string
E	family	s	string
E	given	*s	string
E	prefix	*s	string
E	suffix	*s	string
E	period	s	Period
T	Identifier	complex	Element
E	use	sm	code	identifier-use
E	type	s	CodeableConcept
E	system	s	uri
E	value	s	string
E	period	s	Period
E	assigner	s	Reference,Organization
T	Meta	complex	Element
E	versionId	s	id
E	lastUpdated	s	instant
E	source	s	uri
E	profile	*s	canonical,StructureDefinition
E	security	*s	Coding
E	tag	*s	Coding
T	Money	complex	Element
E	value	s	decimal
E	currency	s	code	currencies
T	Narrative	complex	Element
E	status	!	code	narrative-status
E	div	!	xhtml
J	txt-1	error	htmlChecks()	The narrative SHALL contain only the basic html formatting elements and attributes described in chapters 7-11 (except section 4 of chapter 9) and 15 of the HTML 4.0 standard, <a> elements (either name or href), images and internally contained style attributes
J	txt-2	error	htmlChecks()	The narrative SHALL have some non-whitespace content
T	ParameterDefinition	complex	Element
E	name	s	code
E	use	!s	code	operation-parameter-use
E	min	s	integer
E	max	s	string
E	documentation	s	string
E	type	!s	code	all-types
E	profile	s	canonical,StructureDefinition
T	Parameters	resource	Resource
E	parameter	*s	Parameters.parameter
T	Parameters.parameter	nested	BackboneElement
I	inv-1	error	(part.exists() and value.empty() and resource.empty()) or (part.empty() and (value.exists() xor resource.exists()))	A parameter must have one and only one of (value, resource, part)
E	name	!s	string
E	value[x]	s	base64Binary boolean canonical code date dateTime decimal id instant integer markdown oid positiveInt string time unsignedInt uri url uuid Address Age Annotation Attachment CodeableConcept Coding ContactPoint Count Distance Duration HumanName Identifier Money Period Quantity Range Ratio Reference SampledData Signature Timing ContactDetail Contributor DataRequirement Expression ParameterDefinition RelatedArtifact TriggerDefinition UsageContext Dosage Meta
E	resource	s	Resource
E	part	*sr	Parameters.parameter
T	Period	complex	Element
I	per-1	error	start.hasValue().not() or end.hasValue().not() or (start <= end)	If present, start SHALL have a lower value than end
E	start	s	dateTime
E	end	s	dateTime
T	Quantity	complex	Element
I	qty-3	error	code.empty() or system.exists()	If a code for the unit is present, the system SHALL also be present
E	value	s	decimal
E	comparator	sm	code	quantity-comparator
E	unit	s	string
E	system	s	uri
E	code	s	code
T	Range	complex	Element
I	rng-2	error	low.empty() or high.empty() or (low <= high)	If present, low SHALL have a lower value than high
E	low	s	SimpleQuantity
E	high	s	SimpleQuantity
T	Ratio	complex	Element
I	rat-1	error	(numerator.empty() xor denominator.exists()) and (numerator.exists() or extension.exists())	Numerator and denominator SHALL both be present, or both are absent. If both are absent, there SHALL be some extension present
E	numerator	s	Quantity
E	denominator	s	Quantity
T	Reference	complex	Element
I	ref-1	error	reference.startsWith('#').not() or (reference.substring(1).trace('url') in %rootResource.contained.id.trace('ids'))	SHALL have a contained resource if a local reference is provided
E	reference	s	string
E	type	s	uri
E	identifier	s	Identifier
E	display	s	string
T	RelatedArtifact	complex	Element
E	type	!s	code	related-artifact-type
E	label	s	string
E	display	s	string
E	citation	s	markdown
E	url	s	url
E	document	s	Attachment
E	resource	s	canonical
T	SampledData	complex	Element
E	origin	!s	SimpleQuantity
E	period	!s	decimal
E	factor	s	decimal
E	lowerLimit	s	decimal
E	upperLimit	s	decimal
E	dimensions	!s	positiveInt
E	data		string
T	Signature	complex	Element
E	type	!*s	Coding
E	when	!s	instant
E	who	!s	Reference,Practitioner,PractitionerRole,RelatedPerson,Patient,Device,Organization
E	onBehalfOf	s	Reference,Practitioner,PractitionerRole,RelatedPerson,Patient,Device,Organization
E	targetFormat		code	mimetypes
E	sigFormat		code	mimetypes
E	data		base64Binary
T	TriggerDefinition	complex	Element
I	trd-1	error	data.empty() or timing.empty()	Either timing, or a data requirement, but not both
I	trd-2	error	condition.exists() implies data.exists()	A condition only if there is a data requirement
I	trd-3	error	(type = 'named-event' implies name.exists()) and (type = 'periodic' implies timing.exists()) and (type.startsWith('data-') implies data.exists())	A named event requires a name, a periodic event requires timing, and a data event requires data
E	type	!s	code	trigger-type
E	name	s	string
E	timing[x]	s	Timing Reference,Schedule date dateTime
E	data	*s	DataRequirement
E	condition	s	Expression
T	UsageContext	complex	Element
E	code	!s	Coding
E	value[x]	!s	CodeableConcept Quantity Range Reference,PlanDefinition,ResearchStudy,InsurancePlan,HealthcareService,Group,Location,Organization
T	base64Binary	primitive	Element
T	boolean	primitive	Element
T	date	primitive	Element
T	dateTime	primitive	Element
T	decimal	primitive	Element
T	instant	primitive	Element
T	integer	primitive	Element
T	string	primitive	Element
T	time	primitive	Element
T	uri	primitive	Element
T	xhtml	primitive	Element
T	Account	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	account-status
E	type	s	CodeableConcept
E	name	s	string
E	subject	*s	Reference,Patient,Device,Practitioner,PractitionerRole,Location,HealthcareService,Organization
E	servicePeriod	s	Period
E	coverage	*s	Account.coverage
E	owner	s	Reference,Organization
E	description	s	string
E	guarantor	*	Account.guarantor
E	partOf		Reference,Account
T	Account.coverage	nested	BackboneElement
E	coverage	!s	Reference,Coverage
E	priority	s	positiveInt
T	Account.guarantor	nested	BackboneElement
E	party	!	Reference,Patient,RelatedPerson,Organization
E	onHold		boolean
E	period		Period
T	ActivityDefinition	resource	DomainResource
I	adf-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	subtitle		string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	subject[x]		CodeableConcept Reference,Group
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	usage		string
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	library	*	canonical,Library
E	kind	s	code	request-resource-types
E	profile		canonical,StructureDefinition
E	code	s	CodeableConcept
E	intent		code	request-intent
E	priority		code	request-priority
E	doNotPerform	sm	boolean
E	timing[x]		Timing dateTime Age Period Range Duration
E	location		Reference,Location
E	participant	*	ActivityDefinition.participant
E	product[x]		Reference,Medication,Substance CodeableConcept
E	quantity		SimpleQuantity
E	dosage	*	Dosage
E	bodySite	*	CodeableConcept
E	specimenRequirement	*	Reference,SpecimenDefinition
E	observationRequirement	*	Reference,ObservationDefinition
E	observationResultRequirement	*	Reference,ObservationDefinition
E	transform		canonical,StructureMap
E	dynamicValue	*	ActivityDefinition.dynamicValue
T	ActivityDefinition.participant	nested	BackboneElement
E	type	!	code	action-participant-type
E	role		CodeableConcept
T	ActivityDefinition.dynamicValue	nested	BackboneElement
E	path	!	string
E	expression	!	Expression
T	AdverseEvent	resource	DomainResource
E	identifier	s	Identifier
E	actuality	!sm	code	adverse-event-actuality
E	category	*s	CodeableConcept
E	event	s	CodeableConcept
E	subject	!s	Reference,Patient,Group,Practitioner,RelatedPerson
E	encounter	s	Reference,Encounter
E	date	s	dateTime
E	detected	s	dateTime
E	recordedDate	s	dateTime
E	resultingCondition	*s	Reference,Condition
E	location	s	Reference,Location
E	seriousness	s	CodeableConcept
E	severity	s	CodeableConcept	adverse-event-severity
E	outcome	s	CodeableConcept	adverse-event-outcome
E	recorder	s	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson
E	contributor	*s	Reference,Practitioner,PractitionerRole,Device
E	suspectEntity	*s	AdverseEvent.suspectEntity
E	subjectMedicalHistory	*s	Reference,Condition,Observation,AllergyIntolerance,FamilyMemberHistory,Immunization,Procedure,Media,DocumentReference
E	referenceDocument	*s	Reference,DocumentReference
E	study	*s	Reference,ResearchStudy
T	AdverseEvent.suspectEntity	nested	BackboneElement
E	instance	!s	Reference,Immunization,Procedure,Substance,Medication,MedicationAdministration,MedicationStatement,Device
E	causality	*s	AdverseEvent.suspectEntity.causality
T	AdverseEvent.suspectEntity.causality	nested	BackboneElement
E	assessment	s	CodeableConcept
E	productRelatedness	s	string
E	author	s	Reference,Practitioner,PractitionerRole
E	method	s	CodeableConcept
T	Age	complex	Quantity
I	age-1	error	(code.exists() or value.empty()) and (system.empty() or system = %ucum) and (value.empty() or value.hasValue().not() or value > 0)	There SHALL be a code if there is a value and it SHALL be an expression of time.  If system is present, it SHALL be UCUM.  If value is present, it SHALL be positive.
T	AllergyIntolerance	resource	DomainResource
I	ait-1	error	verificationStatus.coding.where(system = 'http://terminology.hl7.org/CodeSystem/allergyintolerance-verification' and code = 'entered-in-error').exists() or clinicalStatus.exists()	AllergyIntolerance.clinicalStatus SHALL be present if verificationStatus is not entered-in-error.
I	ait-2	error	verificationStatus.coding.where(system = 'http://terminology.hl7.org/CodeSystem/allergyintolerance-verification' and code = 'entered-in-error').empty() or clinicalStatus.empty()	AllergyIntolerance.clinicalStatus SHALL NOT be present if verification Status is entered-in-error
E	identifier	*s	Identifier
E	clinicalStatus	sm	CodeableConcept	allergyintolerance-clinical
E	verificationStatus	sm	CodeableConcept	allergyintolerance-verification
E	type	s	code	allergy-intolerance-type
E	category	*s	code	allergy-intolerance-category
E	criticality	s	code	allergy-intolerance-criticality
E	code	s	CodeableConcept
E	patient	!s	Reference,Patient
E	encounter		Reference,Encounter
E	onset[x]		dateTime Age Period Range string
E	recordedDate		dateTime
E	recorder		Reference,Practitioner,PractitionerRole,Patient,RelatedPerson
E	asserter	s	Reference,Patient,RelatedPerson,Practitioner,PractitionerRole
E	lastOccurrence		dateTime
E	note	*	Annotation
E	reaction	*	AllergyIntolerance.reaction
T	AllergyIntolerance.reaction	nested	BackboneElement
E	substance		CodeableConcept
E	manifestation	!*	CodeableConcept
E	description		string
E	onset		dateTime
E	severity		code	reaction-event-severity
E	exposureRoute		CodeableConcept
E	note	*	Annotation
T	Appointment	resource	DomainResource
I	app-2	error	start.exists() = end.exists()	Either start and end are specified, or neither
I	app-3	error	(start.exists() and end.exists()) or (status in ('proposed' | 'cancelled' | 'waitlist'))	Only proposed or cancelled appointments can be missing start/end dates
I	app-4	error	Appointment.cancelationReason.exists() implies (Appointment.status='no-show' or Appointment.status='cancelled')	Cancelation reason is only used for appointments that have been cancelled, or no-show
E	identifier	*s	Identifier
E	status	!sm	code	appointmentstatus
E	cancelationReason	s	CodeableConcept
E	serviceCategory	*s	CodeableConcept
E	serviceType	*s	CodeableConcept
E	specialty	*s	CodeableConcept
E	appointmentType	s	CodeableConcept
E	reasonCode	*s	CodeableConcept
E	reasonReference	*	Reference,Condition,Procedure,Observation,ImmunizationRecommendation
E	priority		unsignedInt
E	description		string
E	supportingInformation	*	Reference
E	start	s	instant
E	end	s	instant
E	minutesDuration		positiveInt
E	slot	*	Reference,Slot
E	created		dateTime
E	comment		string
E	patientInstruction		string
E	basedOn	*	Reference,ServiceRequest
E	participant	!*	Appointment.participant
E	requestedPeriod	*	Period
T	Appointment.participant	nested	BackboneElement
I	app-1	error	type.exists() or actor.exists()	Either the type or actor on the participant SHALL be specified
E	type	*s	CodeableConcept
E	actor	s	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson,Device,HealthcareService,Location
E	required	s	code	participantrequired
E	status	!s	code	participationstatus
E	period		Period
T	AppointmentResponse	resource	DomainResource
I	apr-1	error	participantType.exists() or actor.exists()	Either the participantType or actor must be specified
E	identifier	*s	Identifier
E	appointment	!s	Reference,Appointment
E	start		instant
E	end		instant
E	participantType	*s	CodeableConcept
E	actor	s	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson,Device,HealthcareService,Location
E	participantStatus	!sm	code	participationstatus
E	comment		string
T	AuditEvent	resource	DomainResource
E	type	!s	Coding
E	subtype	*s	Coding
E	action	s	code	audit-event-action
E	period		Period
E	recorded	!s	instant
E	outcome	s	code	audit-event-outcome
E	outcomeDesc	s	string
E	purposeOfEvent	*s	CodeableConcept
E	agent	!*	AuditEvent.agent
E	source	!	AuditEvent.source
E	entity	*	AuditEvent.entity
T	AuditEvent.agent	nested	BackboneElement
E	type		CodeableConcept
E	role	*	CodeableConcept
E	who	s	Reference,PractitionerRole,Practitioner,Organization,Device,Patient,RelatedPerson
E	altId		string
E	name		string
E	requestor	!s	boolean
E	location		Reference,Location
E	policy	*	uri
E	media		Coding
E	network		AuditEvent.agent.network
E	purposeOfUse	*	CodeableConcept
T	AuditEvent.agent.network	nested	BackboneElement
E	address		string
E	type		code	network-type
T	AuditEvent.source	nested	BackboneElement
E	site		string
E	observer	!s	Reference,PractitionerRole,Practitioner,Organization,Device,Patient,RelatedPerson
E	type	*	Coding
T	AuditEvent.entity	nested	BackboneElement
I	sev-1	error	name.empty() or query.empty()	Either a name or a query (NOT both)
E	what	s	Reference
E	type		Coding
E	role		Coding
E	lifecycle		Coding
E	securityLabel	*	Coding
E	name	s	string
E	description		string
E	query	s	base64Binary
E	detail	*	AuditEvent.entity.detail
T	AuditEvent.entity.detail	nested	BackboneElement
E	type	!	string
E	value[x]	!	string base64Binary
T	Basic	resource	DomainResource
E	identifier	*s	Identifier
E	code	!sm	CodeableConcept
E	subject	s	Reference
E	created	s	date
E	author	s	Reference,Practitioner,PractitionerRole,Patient,RelatedPerson,Organization
T	BiologicallyDerivedProduct	resource	DomainResource
E	identifier	*s	Identifier
E	productCategory		code	product-category
E	productCode		CodeableConcept
E	status		code	product-status
E	request	*	Reference,ServiceRequest
E	quantity		integer
E	parent	*	Reference,BiologicallyDerivedProduct
E	collection		BiologicallyDerivedProduct.collection
E	processing	*	BiologicallyDerivedProduct.processing
E	manipulation		BiologicallyDerivedProduct.manipulation
E	storage	*	BiologicallyDerivedProduct.storage
T	BiologicallyDerivedProduct.collection	nested	BackboneElement
E	collector		Reference,Practitioner,PractitionerRole
E	source		Reference,Patient,Organization
E	collected[x]		dateTime Period
T	BiologicallyDerivedProduct.processing	nested	BackboneElement
E	description		string
E	procedure		CodeableConcept
E	additive		Reference,Substance
E	time[x]		dateTime Period
T	BiologicallyDerivedProduct.manipulation	nested	BackboneElement
E	description		string
E	time[x]		dateTime Period
T	BiologicallyDerivedProduct.storage	nested	BackboneElement
E	description		string
E	temperature		decimal
E	scale		code	product-storage-scale
E	duration		Period
T	BodyStructure	resource	DomainResource
E	identifier	*s	Identifier
E	active	sm	boolean
E	morphology	s	CodeableConcept
E	location	s	CodeableConcept
E	locationQualifier	*	CodeableConcept
E	description	s	string
E	image	*	Attachment
E	patient	!s	Reference,Patient
T	CapabilityStatement	resource	DomainResource
I	cpb-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
I	cpb-1	error	rest.exists() or messaging.exists() or document.exists()	A Capability Statement SHALL have at least one of REST, messaging or document element.
I	cpb-2	error	(description.count() + software.count() + implementation.count()) > 0	A Capability Statement SHALL have at least one of description, software, or implementation element.
I	cpb-3	error	messaging.endpoint.empty() or kind = 'instance'	Messaging end-point is required (and is only permitted) when a statement is for an implementation.
I	cpb-7	error	document.select(profile&mode).isDistinct()	The set of documents must be unique by the combination of profile and mode.
I	cpb-14	error	(kind != 'instance') or implementation.exists()	If kind = instance, implementation must be present and software may be present
I	cpb-15	error	(kind != 'capability') or (implementation.exists().not() and software.exists())	If kind = capability, implementation must be absent, software must be present
I	cpb-16	error	(kind!='requirements') or (implementation.exists().not() and software.exists().not())	If kind = requirements, implementation and software must be absent
E	url	s	uri
E	version	s	string
E	name	s	string
E	title	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	!s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	copyright		markdown
E	kind	!s	code	capability-statement-kind
E	instantiates	*s	canonical,CapabilityStatement
E	imports	*s	canonical,CapabilityStatement
E	software	s	CapabilityStatement.software
E	implementation	s	CapabilityStatement.implementation
E	fhirVersion	!s	code	FHIR-version
E	format	!*s	code	mimetypes
E	patchFormat	*s	code	mimetypes
E	implementationGuide	*s	canonical,ImplementationGuide
E	rest	*s	CapabilityStatement.rest
E	messaging	*s	CapabilityStatement.messaging
E	document	*s	CapabilityStatement.document
T	CapabilityStatement.software	nested	BackboneElement
E	name	!s	string
E	version	s	string
E	releaseDate	s	dateTime
T	CapabilityStatement.implementation	nested	BackboneElement
E	description	!s	string
E	url	s	url
E	custodian	s	Reference,Organization
T	CapabilityStatement.rest	nested	BackboneElement
I	cpb-9	error	resource.select(type).isDistinct()	A given resource can only be described once per RESTful mode.
E	mode	!s	code	restful-capability-mode
E	documentation		markdown
E	security	s	CapabilityStatement.rest.security
E	resource	*s	CapabilityStatement.rest.resource
E	interaction	*	CapabilityStatement.rest.interaction
E	searchParam	*r	CapabilityStatement.rest.resource.searchParam
E	operation	*sr	CapabilityStatement.rest.resource.operation
E	compartment	*	canonical,CompartmentDefinition
T	CapabilityStatement.rest.security	nested	BackboneElement
E	cors	s	boolean
E	service	*s	CodeableConcept
E	description		markdown
T	CapabilityStatement.rest.resource	nested	BackboneElement
I	cpb-12	error	searchParam.select(name).isDistinct()	Search parameter names must be unique in the context of a resource.
E	type	!s	code	resource-types
E	profile	s	canonical,StructureDefinition
E	supportedProfile	*s	canonical,StructureDefinition
E	documentation		markdown
E	interaction	*	CapabilityStatement.rest.resource.interaction
E	versioning		code	versioning-policy
E	readHistory		boolean
E	updateCreate		boolean
E	conditionalCreate		boolean
E	conditionalRead		code	conditional-read-status
E	conditionalUpdate		boolean
E	conditionalDelete		code	conditional-delete-status
E	referencePolicy	*	code	reference-handling-policy
E	searchInclude	*	string
E	searchRevInclude	*	string
E	searchParam	*	CapabilityStatement.rest.resource.searchParam
E	operation	*s	CapabilityStatement.rest.resource.operation
T	CapabilityStatement.rest.resource.interaction	nested	BackboneElement
E	code	!	code	type-restful-interaction
E	documentation		markdown
T	CapabilityStatement.rest.resource.searchParam	nested	BackboneElement
E	name	!	string
E	definition		canonical,SearchParameter
E	type	!	code	search-param-type
E	documentation		markdown
T	CapabilityStatement.rest.resource.operation	nested	BackboneElement
E	name	!s	string
E	definition	!s	canonical,OperationDefinition
E	documentation		markdown
T	CapabilityStatement.rest.interaction	nested	BackboneElement
E	code	!	code	system-restful-interaction
E	documentation		markdown
T	CapabilityStatement.messaging	nested	BackboneElement
E	endpoint	*	CapabilityStatement.messaging.endpoint
E	reliableCache		unsignedInt
E	documentation		markdown
E	supportedMessage	*s	CapabilityStatement.messaging.supportedMessage
T	CapabilityStatement.messaging.endpoint	nested	BackboneElement
E	protocol	!	Coding
E	address	!	url
T	CapabilityStatement.messaging.supportedMessage	nested	BackboneElement
E	mode	!s	code	event-capability-mode
E	definition	!s	canonical,MessageDefinition
T	CapabilityStatement.document	nested	BackboneElement
E	mode	!s	code	document-mode
E	documentation		markdown
E	profile	!s	canonical,StructureDefinition
T	CarePlan	resource	DomainResource
E	identifier	*s	Identifier
E	instantiatesCanonical	*s	canonical,PlanDefinition,Questionnaire,Measure,ActivityDefinition,OperationDefinition
E	instantiatesUri	*s	uri
E	basedOn	*s	Reference,CarePlan
E	replaces	*s	Reference,CarePlan
E	partOf	*s	Reference,CarePlan
E	status	!sm	code	request-status
E	intent	!sm	code	care-plan-intent
E	category	*s	CodeableConcept
E	title	s	string
E	description	s	string
E	subject	!s	Reference,Patient,Group
E	encounter	s	Reference,Encounter
E	period	s	Period
E	created	s	dateTime
E	author	s	Reference,Patient,Practitioner,PractitionerRole,Device,RelatedPerson,Organization,CareTeam
E	contributor	*	Reference,Patient,Practitioner,PractitionerRole,Device,RelatedPerson,Organization,CareTeam
E	careTeam	*	Reference,CareTeam
E	addresses	*s	Reference,Condition
E	supportingInfo	*	Reference
E	goal	*	Reference,Goal
E	activity	*	CarePlan.activity
E	note	*	Annotation
T	CarePlan.activity	nested	BackboneElement
I	cpl-3	error	detail.empty() or reference.empty()	Provide a reference or detail, not both
E	outcomeCodeableConcept	*	CodeableConcept
E	outcomeReference	*	Reference
E	progress	*	Annotation
E	reference		Reference,Appointment,CommunicationRequest,DeviceRequest,MedicationRequest,NutritionOrder,Task,ServiceRequest,VisionPrescription,RequestGroup
E	detail		CarePlan.activity.detail
T	CarePlan.activity.detail	nested	BackboneElement
E	kind		code	care-plan-activity-kind
E	instantiatesCanonical	*	canonical,PlanDefinition,ActivityDefinition,Questionnaire,Measure,OperationDefinition
E	instantiatesUri	*	uri
E	code		CodeableConcept
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation,DiagnosticReport,DocumentReference
E	goal	*	Reference,Goal
E	status	!m	code	care-plan-activity-status
E	statusReason		CodeableConcept
E	doNotPerform	m	boolean
E	scheduled[x]		Timing Period string
E	location		Reference,Location
E	performer	*	Reference,Practitioner,PractitionerRole,Organization,RelatedPerson,Patient,CareTeam,HealthcareService,Device
E	product[x]		CodeableConcept Reference,Medication,Substance
E	dailyAmount		SimpleQuantity
E	quantity		SimpleQuantity
E	description		string
T	CareTeam	resource	DomainResource
E	identifier	*s	Identifier
E	status	sm	code	care-team-status
E	category	*s	CodeableConcept
E	name	s	string
E	subject	s	Reference,Patient,Group
E	encounter	s	Reference,Encounter
E	period	s	Period
E	participant	*	CareTeam.participant
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition
E	managingOrganization	*s	Reference,Organization
E	telecom	*	ContactPoint
E	note	*	Annotation
T	CareTeam.participant	nested	BackboneElement
I	ctm-1	error	onBehalfOf.exists() implies (member.resolve().iif(empty(), true, ofType(Practitioner).exists()))	CareTeam.participant.onBehalfOf can only be populated when CareTeam.participant.member is a Practitioner
E	role	*s	CodeableConcept
E	member	s	Reference,Practitioner,PractitionerRole,RelatedPerson,Patient,Organization,CareTeam
E	onBehalfOf	s	Reference,Organization
E	period		Period
T	CatalogEntry	resource	DomainResource
E	identifier	*s	Identifier
E	type		CodeableConcept
E	orderable	!s	boolean
E	referencedItem	!s	Reference,Medication,Device,Organization,Practitioner,PractitionerRole,HealthcareService,ActivityDefinition,PlanDefinition,SpecimenDefinition,ObservationDefinition,Binary
E	additionalIdentifier	*	Identifier
E	classification	*	CodeableConcept
E	status		code	publication-status
E	validityPeriod		Period
E	validTo		dateTime
E	lastUpdated		dateTime
E	additionalCharacteristic	*	CodeableConcept
E	additionalClassification	*	CodeableConcept
E	relatedEntry	*	CatalogEntry.relatedEntry
T	CatalogEntry.relatedEntry	nested	BackboneElement
E	relationtype	!	code	relation-type
E	item	!	Reference,CatalogEntry
T	ChargeItem	resource	DomainResource
E	identifier	*s	Identifier
E	definitionUri	*	uri
E	definitionCanonical	*	canonical,ChargeItemDefinition
E	status	!sm	code	chargeitem-status
E	partOf	*	Reference,ChargeItem
E	code	!s	CodeableConcept
E	subject	!s	Reference,Patient,Group
E	context	s	Reference,Encounter,EpisodeOfCare
E	occurrence[x]	s	dateTime Period Timing
E	performer	*	ChargeItem.performer
E	performingOrganization		Reference,Organization
E	requestingOrganization		Reference,Organization
E	costCenter		Reference,Organization
E	quantity	s	Quantity
E	bodysite	*s	CodeableConcept
E	factorOverride		decimal
E	priceOverride		Money
E	overrideReason		string
E	enterer	s	Reference,Practitioner,PractitionerRole,Organization,Patient,Device,RelatedPerson
E	enteredDate	s	dateTime
E	reason	*	CodeableConcept
E	service	*	Reference,DiagnosticReport,ImagingStudy,Immunization,MedicationAdministration,MedicationDispense,Observation,Procedure,SupplyDelivery
E	product[x]		Reference,Device,Medication,Substance CodeableConcept
E	account	*s	Reference,Account
E	note	*	Annotation
E	supportingInformation	*	Reference
T	ChargeItem.performer	nested	BackboneElement
E	function		CodeableConcept
E	actor	!	Reference,Practitioner,PractitionerRole,Organization,CareTeam,Patient,Device,RelatedPerson
T	ChargeItemDefinition	resource	DomainResource
I	cid-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	!s	uri
E	identifier	*s	Identifier
E	version	s	string
E	title	s	string
E	derivedFromUri	*s	uri
E	partOf	*s	canonical,ChargeItemDefinition
E	replaces	*s	canonical,ChargeItemDefinition
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	code	s	CodeableConcept
E	instance	*	Reference,Medication,Substance,Device
E	applicability	*	ChargeItemDefinition.applicability
E	propertyGroup	*	ChargeItemDefinition.propertyGroup
T	ChargeItemDefinition.applicability	nested	BackboneElement
E	description		string
E	language		string
E	expression		string
T	ChargeItemDefinition.propertyGroup	nested	BackboneElement
E	applicability	*r	ChargeItemDefinition.applicability
E	priceComponent	*	ChargeItemDefinition.propertyGroup.priceComponent
T	ChargeItemDefinition.propertyGroup.priceComponent	nested	BackboneElement
E	type	!	code	invoice-priceComponentType
E	code		CodeableConcept
E	factor		decimal
E	amount		Money
T	Claim	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	fm-status
E	type	!s	CodeableConcept
E	subType		CodeableConcept
E	use	!s	code	claim-use
E	patient	!s	Reference,Patient
E	billablePeriod	s	Period
E	created	!s	dateTime
E	enterer		Reference,Practitioner,PractitionerRole
E	insurer	s	Reference,Organization
E	provider	!s	Reference,Practitioner,PractitionerRole,Organization
E	priority	!s	CodeableConcept
E	fundsReserve		CodeableConcept
E	related	*	Claim.related
E	prescription		Reference,DeviceRequest,MedicationRequest,VisionPrescription
E	originalPrescription		Reference,DeviceRequest,MedicationRequest,VisionPrescription
E	payee		Claim.payee
E	referral		Reference,ServiceRequest
E	facility		Reference,Location
E	careTeam	*	Claim.careTeam
E	supportingInfo	*	Claim.supportingInfo
E	diagnosis	*	Claim.diagnosis
E	procedure	*	Claim.procedure
E	insurance	!*s	Claim.insurance
E	accident		Claim.accident
E	item	*	Claim.item
E	total		Money
T	Claim.related	nested	BackboneElement
E	claim		Reference,Claim
E	relationship		CodeableConcept
E	reference		Identifier
T	Claim.payee	nested	BackboneElement
E	type	!	CodeableConcept
E	party		Reference,Practitioner,PractitionerRole,Organization,Patient,RelatedPerson
T	Claim.careTeam	nested	BackboneElement
E	sequence	!	positiveInt
E	provider	!	Reference,Practitioner,PractitionerRole,Organization
E	responsible		boolean
E	role		CodeableConcept
E	qualification		CodeableConcept
T	Claim.supportingInfo	nested	BackboneElement
E	sequence	!	positiveInt
E	category	!	CodeableConcept
E	code		CodeableConcept
E	timing[x]		date Period
E	value[x]		boolean string Quantity Attachment Reference
E	reason		CodeableConcept
T	Claim.diagnosis	nested	BackboneElement
E	sequence	!	positiveInt
E	diagnosis[x]	!	CodeableConcept Reference,Condition
E	type	*	CodeableConcept
E	onAdmission		CodeableConcept
E	packageCode		CodeableConcept
T	Claim.procedure	nested	BackboneElement
E	sequence	!	positiveInt
E	type	*	CodeableConcept
E	date		dateTime
E	procedure[x]	!	CodeableConcept Reference,Procedure
E	udi	*	Reference,Device
T	Claim.insurance	nested	BackboneElement
E	sequence	!s	positiveInt
E	focal	!s	boolean
E	identifier		Identifier
E	coverage	!s	Reference,Coverage
E	businessArrangement		string
E	preAuthRef	*	string
E	claimResponse		Reference,ClaimResponse
T	Claim.accident	nested	BackboneElement
E	date	!	date
E	type		CodeableConcept
E	location[x]		Address Reference,Location
T	Claim.item	nested	BackboneElement
E	sequence	!	positiveInt
E	careTeamSequence	*	positiveInt
E	diagnosisSequence	*	positiveInt
E	procedureSequence	*	positiveInt
E	informationSequence	*	positiveInt
E	revenue		CodeableConcept
E	category		CodeableConcept
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	programCode	*	CodeableConcept
E	serviced[x]		date Period
E	location[x]		CodeableConcept Address Reference,Location
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	udi	*	Reference,Device
E	bodySite		CodeableConcept
E	subSite	*	CodeableConcept
E	encounter	*	Reference,Encounter
E	detail	*	Claim.item.detail
T	Claim.item.detail	nested	BackboneElement
E	sequence	!	positiveInt
E	revenue		CodeableConcept
E	category		CodeableConcept
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	programCode	*	CodeableConcept
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	udi	*	Reference,Device
E	subDetail	*	Claim.item.detail.subDetail
T	Claim.item.detail.subDetail	nested	BackboneElement
E	sequence	!	positiveInt
E	revenue		CodeableConcept
E	category		CodeableConcept
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	programCode	*	CodeableConcept
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	udi	*	Reference,Device
T	ClaimResponse	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	fm-status
E	type	!s	CodeableConcept
E	subType		CodeableConcept
E	use	!s	code	claim-use
E	patient	!s	Reference,Patient
E	created	!s	dateTime
E	insurer	!s	Reference,Organization
E	requestor		Reference,Practitioner,PractitionerRole,Organization
E	request	s	Reference,Claim
E	outcome	!s	code	remittance-outcome
E	disposition		string
E	preAuthRef		string
E	preAuthPeriod		Period
E	payeeType		CodeableConcept
E	item	*	ClaimResponse.item
E	addItem	*	ClaimResponse.addItem
E	adjudication	*r	ClaimResponse.item.adjudication
E	total	*s	ClaimResponse.total
E	payment		ClaimResponse.payment
E	fundsReserve		CodeableConcept
E	formCode		CodeableConcept
E	form		Attachment
E	processNote	*	ClaimResponse.processNote
E	communicationRequest	*	Reference,CommunicationRequest
E	insurance	*	ClaimResponse.insurance
E	error	*	ClaimResponse.error
T	ClaimResponse.item	nested	BackboneElement
E	itemSequence	!	positiveInt
E	noteNumber	*	positiveInt
E	adjudication	!*	ClaimResponse.item.adjudication
E	detail	*	ClaimResponse.item.detail
T	ClaimResponse.item.adjudication	nested	BackboneElement
E	category	!	CodeableConcept
E	reason		CodeableConcept
E	amount		Money
E	value		decimal
T	ClaimResponse.item.detail	nested	BackboneElement
E	detailSequence	!	positiveInt
E	noteNumber	*	positiveInt
E	adjudication	!*r	ClaimResponse.item.adjudication
E	subDetail	*	ClaimResponse.item.detail.subDetail
T	ClaimResponse.item.detail.subDetail	nested	BackboneElement
E	subDetailSequence	!	positiveInt
E	noteNumber	*	positiveInt
E	adjudication	*r	ClaimResponse.item.adjudication
T	ClaimResponse.addItem	nested	BackboneElement
E	itemSequence	*	positiveInt
E	detailSequence	*	positiveInt
E	subdetailSequence	*	positiveInt
E	provider	*	Reference,Practitioner,PractitionerRole,Organization
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	programCode	*	CodeableConcept
E	serviced[x]		date Period
E	location[x]		CodeableConcept Address Reference,Location
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	bodySite		CodeableConcept
E	subSite	*	CodeableConcept
E	noteNumber	*	positiveInt
E	adjudication	!*r	ClaimResponse.item.adjudication
E	detail	*	ClaimResponse.addItem.detail
T	ClaimResponse.addItem.detail	nested	BackboneElement
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	noteNumber	*	positiveInt
E	adjudication	!*r	ClaimResponse.item.adjudication
E	subDetail	*	ClaimResponse.addItem.detail.subDetail
T	ClaimResponse.addItem.detail.subDetail	nested	BackboneElement
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	noteNumber	*	positiveInt
E	adjudication	!*r	ClaimResponse.item.adjudication
T	ClaimResponse.total	nested	BackboneElement
E	category	!s	CodeableConcept
E	amount	!s	Money
T	ClaimResponse.payment	nested	BackboneElement
E	type	!	CodeableConcept
E	adjustment		Money
E	adjustmentReason		CodeableConcept
E	date		date
E	amount	!	Money
E	identifier		Identifier
T	ClaimResponse.processNote	nested	BackboneElement
E	number		positiveInt
E	type		code	note-type
E	text	!	string
E	language		CodeableConcept
T	ClaimResponse.insurance	nested	BackboneElement
E	sequence	!	positiveInt
E	focal	!	boolean
E	coverage	!	Reference,Coverage
E	businessArrangement		string
E	claimResponse		Reference,ClaimResponse
T	ClaimResponse.error	nested	BackboneElement
E	itemSequence		positiveInt
E	detailSequence		positiveInt
E	subDetailSequence		positiveInt
E	code	!	CodeableConcept
T	ClinicalImpression	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	clinicalimpression-status
E	statusReason		CodeableConcept
E	code	s	CodeableConcept
E	description	s	string
E	subject	!s	Reference,Patient,Group
E	encounter	s	Reference,Encounter
E	effective[x]	s	dateTime Period
E	date	s	dateTime
E	assessor	s	Reference,Practitioner,PractitionerRole
E	previous		Reference,ClinicalImpression
E	problem	*s	Reference,Condition,AllergyIntolerance
E	investigation	*	ClinicalImpression.investigation
E	protocol	*	uri
E	summary		string
E	finding	*	ClinicalImpression.finding
E	prognosisCodeableConcept	*	CodeableConcept
E	prognosisReference	*	Reference,RiskAssessment
E	supportingInfo	*	Reference
E	note	*	Annotation
T	ClinicalImpression.investigation	nested	BackboneElement
E	code	!	CodeableConcept
E	item	*	Reference,Observation,QuestionnaireResponse,FamilyMemberHistory,DiagnosticReport,RiskAssessment,ImagingStudy,Media
T	ClinicalImpression.finding	nested	BackboneElement
E	itemCodeableConcept		CodeableConcept
E	itemReference		Reference,Condition,Observation,Media
E	basis		string
T	CodeSystem	resource	DomainResource
I	csd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
I	csd-1	error	concept.code.combine($this.descendants().concept.code).isDistinct()	Within a code system definition, all the codes SHALL be unique
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	copyright		markdown
E	caseSensitive	s	boolean
E	valueSet	s	canonical,ValueSet
E	hierarchyMeaning	s	code	codesystem-hierarchy-meaning
E	compositional	s	boolean
E	versionNeeded	s	boolean
E	content	!s	code	codesystem-content-mode
E	supplements	s	canonical,CodeSystem
E	count	s	unsignedInt
E	filter	*s	CodeSystem.filter
E	property	*s	CodeSystem.property
E	concept	*	CodeSystem.concept
T	CodeSystem.filter	nested	BackboneElement
E	code	!s	code
E	description	s	string
E	operator	!*s	code	filter-operator
E	value	!s	string
T	CodeSystem.property	nested	BackboneElement
E	code	!s	code
E	uri	s	uri
E	description	s	string
E	type	!s	code	concept-property-type
T	CodeSystem.concept	nested	BackboneElement
E	code	!	code
E	display		string
E	definition		string
E	designation	*	CodeSystem.concept.designation
E	property	*	CodeSystem.concept.property
E	concept	*r	CodeSystem.concept
T	CodeSystem.concept.designation	nested	BackboneElement
E	language		code
E	use		Coding
E	value	!	string
T	CodeSystem.concept.property	nested	BackboneElement
E	code	!	code
E	value[x]	!	code Coding string integer boolean dateTime decimal
T	Communication	resource	DomainResource
E	identifier	*s	Identifier
E	instantiatesCanonical	*s	canonical,PlanDefinition,ActivityDefinition,Measure,OperationDefinition,Questionnaire
E	instantiatesUri	*s	uri
E	basedOn	*s	Reference
E	partOf	*s	Reference
E	inResponseTo	*	Reference,Communication
E	status	!sm	code	event-status
E	statusReason	s	CodeableConcept
E	category	*	CodeableConcept
E	priority	s	code	request-priority
E	medium	*	CodeableConcept
E	subject	s	Reference,Patient,Group
E	topic		CodeableConcept
E	about	*	Reference
E	encounter	s	Reference,Encounter
E	sent		dateTime
E	received		dateTime
E	recipient	*	Reference,Device,Organization,Patient,Practitioner,PractitionerRole,RelatedPerson,Group,CareTeam,HealthcareService
E	sender		Reference,Device,Organization,Patient,Practitioner,PractitionerRole,RelatedPerson,HealthcareService
E	reasonCode	*s	CodeableConcept
E	reasonReference	*s	Reference,Condition,Observation,DiagnosticReport,DocumentReference
E	payload	*	Communication.payload
E	note	*	Annotation
T	Communication.payload	nested	BackboneElement
E	content[x]	!	string Attachment Reference
T	CommunicationRequest	resource	DomainResource
E	identifier	*s	Identifier
E	basedOn	*s	Reference
E	replaces	*s	Reference,CommunicationRequest
E	groupIdentifier	s	Identifier
E	status	!sm	code	request-status
E	statusReason		CodeableConcept
E	category	*	CodeableConcept
E	priority	s	code	request-priority
E	doNotPerform	sm	boolean
E	medium	*	CodeableConcept
E	subject		Reference,Patient,Group
E	about	*	Reference
E	encounter	s	Reference,Encounter
E	payload	*	CommunicationRequest.payload
E	occurrence[x]	s	dateTime Period
E	authoredOn	s	dateTime
E	requester	s	Reference,Practitioner,PractitionerRole,Organization,Patient,RelatedPerson,Device
E	recipient	*	Reference,Device,Organization,Patient,Practitioner,PractitionerRole,RelatedPerson,Group,CareTeam,HealthcareService
E	sender	s	Reference,Device,Organization,Patient,Practitioner,PractitionerRole,RelatedPerson,HealthcareService
E	reasonCode	*s	CodeableConcept
E	reasonReference	*s	Reference,Condition,Observation,DiagnosticReport,DocumentReference
E	note	*	Annotation
T	CommunicationRequest.payload	nested	BackboneElement
E	content[x]	!	string Attachment Reference
T	CompartmentDefinition	resource	DomainResource
I	cpd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	!s	uri
E	version	s	string
E	name	!s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	purpose		markdown
E	code	!s	code	compartment-type
E	search	!s	boolean
E	resource	*s	CompartmentDefinition.resource
T	CompartmentDefinition.resource	nested	BackboneElement
E	code	!s	code	resource-types
E	param	*s	string
E	documentation		string
T	Composition	resource	DomainResource
E	identifier	s	Identifier
E	status	!sm	code	composition-status
E	type	!s	CodeableConcept
E	category	*s	CodeableConcept
E	subject	s	Reference
E	encounter	s	Reference,Encounter
E	date	!s	dateTime
E	author	!*s	Reference,Practitioner,PractitionerRole,Device,Patient,RelatedPerson,Organization
E	title	!s	string
E	confidentiality	s	code	v3-ConfidentialityClassification
E	attester	*	Composition.attester
E	custodian	s	Reference,Organization
E	relatesTo	*	Composition.relatesTo
E	event	*s	Composition.event
E	section	*	Composition.section
T	Composition.attester	nested	BackboneElement
E	mode	!	code	composition-attestation-mode
E	time		dateTime
E	party		Reference,Patient,RelatedPerson,Practitioner,PractitionerRole,Organization
T	Composition.relatesTo	nested	BackboneElement
E	code	!	code	document-relationship-type
E	target[x]	!	Identifier Reference,Composition
T	Composition.event	nested	BackboneElement
E	code	*s	CodeableConcept
E	period	s	Period
E	detail	*s	Reference
T	Composition.section	nested	BackboneElement
I	cmp-1	error	text.exists() or entry.exists() or section.exists()	A section must contain at least one of text, entries, or sub-sections
I	cmp-2	error	emptyReason.empty() or entry.empty()	A section can only have an emptyReason if it is empty
E	title		string
E	code		CodeableConcept
E	author	*	Reference,Practitioner,PractitionerRole,Device,Patient,RelatedPerson,Organization
E	focus		Reference
E	text		Narrative
E	mode		code	list-mode
E	orderedBy		CodeableConcept
E	entry	*	Reference
E	emptyReason		CodeableConcept
E	section	*r	Composition.section
T	ConceptMap	resource	DomainResource
I	cmd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	copyright		markdown
E	source[x]	s	uri canonical,ValueSet
E	target[x]	s	uri canonical,ValueSet
E	group	*	ConceptMap.group
T	ConceptMap.group	nested	BackboneElement
E	source		uri
E	sourceVersion		string
E	target		uri
E	targetVersion		string
E	element	!*	ConceptMap.group.element
E	unmapped		ConceptMap.group.unmapped
T	ConceptMap.group.element	nested	BackboneElement
E	code		code
E	display		string
E	target	*	ConceptMap.group.element.target
T	ConceptMap.group.element.target	nested	BackboneElement
I	cmd-1	error	comment.exists() or equivalence.empty() or ((equivalence != 'narrower') and (equivalence != 'inexact'))	If the map is narrower or inexact, there SHALL be some comments
E	code		code
E	display		string
E	equivalence	!m	code	concept-map-equivalence
E	comment		string
E	dependsOn	*	ConceptMap.group.element.target.dependsOn
E	product	*r	ConceptMap.group.element.target.dependsOn
T	ConceptMap.group.element.target.dependsOn	nested	BackboneElement
E	property	!	uri
E	system		canonical,CodeSystem
E	value	!	string
E	display		string
T	ConceptMap.group.unmapped	nested	BackboneElement
I	cmd-2	error	(mode = 'fixed') implies code.exists()	If the mode is 'fixed', a code must be provided
I	cmd-3	error	(mode = 'other-map') implies url.exists()	If the mode is 'other-map', a url must be provided
E	mode	!	code	conceptmap-unmapped-mode
E	code		code
E	display		string
E	url		canonical,ConceptMap
T	Condition	resource	DomainResource
I	con-3	warning	clinicalStatus.exists() or verificationStatus.coding.where(system='http://terminology.hl7.org/CodeSystem/condition-ver-status' and code = 'entered-in-error').exists() or category.select($this='problem-list-item').empty()	Condition.clinicalStatus SHALL be present if verificationStatus is not entered-in-error and category is problem-list-item
I	con-4	error	abatement.empty() or clinicalStatus.coding.where(system='http://terminology.hl7.org/CodeSystem/condition-clinical' and (code='resolved' or code='remission' or code='inactive')).exists()	If condition is abated, then clinicalStatus must be either inactive, resolved, or remission
I	con-5	error	verificationStatus.coding.where(system='http://terminology.hl7.org/CodeSystem/condition-ver-status' and code='entered-in-error').empty() or clinicalStatus.empty()	Condition.clinicalStatus SHALL NOT be present if verification Status is entered-in-error
E	identifier	*s	Identifier
E	clinicalStatus	sm	CodeableConcept	condition-clinical
E	verificationStatus	sm	CodeableConcept	condition-ver-status
E	category	*	CodeableConcept
E	severity		CodeableConcept
E	code	s	CodeableConcept
E	bodySite	*s	CodeableConcept
E	subject	!s	Reference,Patient,Group
E	encounter	s	Reference,Encounter
E	onset[x]	s	dateTime Age Period Range string
E	abatement[x]		dateTime Age Period Range string
E	recordedDate	s	dateTime
E	recorder	s	Reference,Practitioner,PractitionerRole,Patient,RelatedPerson
E	asserter	s	Reference,Practitioner,PractitionerRole,Patient,RelatedPerson
E	stage	*	Condition.stage
E	evidence	*	Condition.evidence
E	note	*	Annotation
T	Condition.stage	nested	BackboneElement
I	con-1	error	summary.exists() or assessment.exists()	Stage SHALL have summary or assessment
E	summary		CodeableConcept
E	assessment	*	Reference,ClinicalImpression,DiagnosticReport,Observation
E	type		CodeableConcept
T	Condition.evidence	nested	BackboneElement
I	con-2	error	code.exists() or detail.exists()	evidence SHALL have code or details
E	code	*s	CodeableConcept
E	detail	*s	Reference
T	Consent	resource	DomainResource
I	ppc-1	error	policy.exists() or policyRule.exists()	Either a Policy or PolicyRule
I	ppc-2	error	patient.exists() or scope.coding.where(system='something' and code='patient-privacy').exists().not()	IF Scope=privacy, there must be a patient
I	ppc-3	error	patient.exists() or scope.coding.where(system='something' and code='research').exists().not()	IF Scope=research, there must be a patient
I	ppc-4	error	patient.exists() or scope.coding.where(system='something' and code='adr').exists().not()	IF Scope=adr, there must be a patient
I	ppc-5	error	patient.exists() or scope.coding.where(system='something' and code='treatment').exists().not()	IF Scope=treatment, there must be a patient
E	identifier	*s	Identifier
E	status	!sm	code	consent-state-codes
E	scope	!sm	CodeableConcept
E	category	!*s	CodeableConcept
E	patient	s	Reference,Patient
E	dateTime	s	dateTime
E	performer	*s	Reference,Organization,Patient,Practitioner,RelatedPerson,PractitionerRole
E	organization	*s	Reference,Organization
E	source[x]	s	Attachment Reference,Consent,DocumentReference,Contract,QuestionnaireResponse
E	policy	*	Consent.policy
E	policyRule	s	CodeableConcept
E	verification	*s	Consent.verification
E	provision	s	Consent.provision
T	Consent.policy	nested	BackboneElement
E	authority		uri
E	uri		uri
T	Consent.verification	nested	BackboneElement
E	verified	!s	boolean
E	verifiedWith		Reference,Patient,RelatedPerson
E	verificationDate		dateTime
T	Consent.provision	nested	BackboneElement
E	type	s	code	consent-provision-type
E	period	s	Period
E	actor	*	Consent.provision.actor
E	action	*s	CodeableConcept
E	securityLabel	*s	Coding
E	purpose	*s	Coding
E	class	*s	Coding
E	code	*s	CodeableConcept
E	dataPeriod	s	Period
E	data	*s	Consent.provision.data
E	provision	*r	Consent.provision
T	Consent.provision.actor	nested	BackboneElement
E	role	!	CodeableConcept
E	reference	!	Reference,Device,Group,CareTeam,Organization,Patient,Practitioner,RelatedPerson,PractitionerRole
T	Consent.provision.data	nested	BackboneElement
E	meaning	!s	code	consent-data-meaning
E	reference	!s	Reference
T	Contract	resource	DomainResource
E	identifier	*s	Identifier
E	url		uri
E	version	s	string
E	status	sm	code	contract-status
E	legalState		CodeableConcept
E	instantiatesCanonical		Reference,Contract
E	instantiatesUri		uri
E	contentDerivative		CodeableConcept
E	issued	s	dateTime
E	applies	s	Period
E	expirationType		CodeableConcept
E	subject	*s	Reference
E	authority	*	Reference,Organization
E	domain	*	Reference,Location
E	site	*	Reference,Location
E	name	s	string
E	title	s	string
E	subtitle		string
E	alias	*	string
E	author		Reference,Patient,Practitioner,PractitionerRole,Organization
E	scope		CodeableConcept
E	topic[x]		CodeableConcept Reference
E	type	s	CodeableConcept
E	subType	*s	CodeableConcept
E	contentDefinition		Contract.contentDefinition
E	term	*	Contract.term
E	supportingInfo	*	Reference
E	relevantHistory	*	Reference,Provenance
E	signer	*	Contract.signer
E	friendly	*	Contract.friendly
E	legal	*	Contract.legal
E	rule	*	Contract.rule
E	legallyBinding[x]		Attachment Reference,Composition,DocumentReference,QuestionnaireResponse,Contract
T	Contract.contentDefinition	nested	BackboneElement
E	type	!	CodeableConcept
E	subType		CodeableConcept
E	publisher		Reference,Practitioner,PractitionerRole,Organization
E	publicationDate		dateTime
E	publicationStatus	!	code	contract-publicationstatus
E	copyright		markdown
T	Contract.term	nested	BackboneElement
E	identifier	s	Identifier
E	issued	s	dateTime
E	applies	s	Period
E	topic[x]		CodeableConcept Reference
E	type		CodeableConcept
E	subType		CodeableConcept
E	text	s	string
E	securityLabel	*	Contract.term.securityLabel
E	offer	!	Contract.term.offer
E	asset	*	Contract.term.asset
E	action	*	Contract.term.action
E	group	*r	Contract.term
T	Contract.term.securityLabel	nested	BackboneElement
E	number	*	unsignedInt
E	classification	!	Coding
E	category	*	Coding
E	control	*	Coding
T	Contract.term.offer	nested	BackboneElement
E	identifier	*	Identifier
E	party	*	Contract.term.offer.party
E	topic	s	Reference
E	type		CodeableConcept
E	decision		CodeableConcept
E	decisionMode	*	CodeableConcept
E	answer	*	Contract.term.offer.answer
E	text		string
E	linkId	*	string
E	securityLabelNumber	*	unsignedInt
T	Contract.term.offer.party	nested	BackboneElement
E	reference	!*	Reference,Patient,RelatedPerson,Practitioner,PractitionerRole,Device,Group,Organization
E	role	!	CodeableConcept
T	Contract.term.offer.answer	nested	BackboneElement
E	value[x]	!	boolean decimal integer date dateTime time string uri Attachment Coding Quantity Reference
T	Contract.term.asset	nested	BackboneElement
E	scope		CodeableConcept
E	type	*	CodeableConcept
E	typeReference	*	Reference
E	subtype	*	CodeableConcept
E	relationship		Coding
E	context	*	Contract.term.asset.context
E	condition		string
E	periodType	*	CodeableConcept
E	period	*	Period
E	usePeriod	*	Period
E	text		string
E	linkId	*	string
E	answer	*r	Contract.term.offer.answer
E	securityLabelNumber	*	unsignedInt
E	valuedItem	*	Contract.term.asset.valuedItem
T	Contract.term.asset.context	nested	BackboneElement
E	reference		Reference
E	code	*	CodeableConcept
E	text		string
T	Contract.term.asset.valuedItem	nested	BackboneElement
E	entity[x]		CodeableConcept Reference
E	identifier		Identifier
E	effectiveTime		dateTime
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	points		decimal
E	net		Money
E	payment		string
E	paymentDate		dateTime
E	responsible		Reference,Organization,Patient,Practitioner,PractitionerRole,RelatedPerson
E	recipient		Reference,Organization,Patient,Practitioner,PractitionerRole,RelatedPerson
E	linkId	*	string
E	securityLabelNumber	*	unsignedInt
T	Contract.term.action	nested	BackboneElement
E	doNotPerform	m	boolean
E	type	!	CodeableConcept
E	subject	*	Contract.term.action.subject
E	intent	!	CodeableConcept
E	linkId	*	string
E	status	!	CodeableConcept
E	context		Reference,Encounter,EpisodeOfCare
E	contextLinkId	*	string
E	occurrence[x]		dateTime Period Timing
E	requester	*	Reference,Patient,RelatedPerson,Practitioner,PractitionerRole,Device,Group,Organization
E	requesterLinkId	*	string
E	performerType	*	CodeableConcept
E	performerRole		CodeableConcept
E	performer		Reference,RelatedPerson,Patient,Practitioner,PractitionerRole,CareTeam,Device,Substance,Organization,Location
E	performerLinkId	*	string
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation,DiagnosticReport,DocumentReference,Questionnaire,QuestionnaireResponse
E	reason	*	string
E	reasonLinkId	*	string
E	note	*	Annotation
E	securityLabelNumber	*	unsignedInt
T	Contract.term.action.subject	nested	BackboneElement
E	reference	!*	Reference,Patient,RelatedPerson,Practitioner,PractitionerRole,Device,Group,Organization
E	role		CodeableConcept
T	Contract.signer	nested	BackboneElement
E	type	!	Coding
E	party	!	Reference,Organization,Patient,Practitioner,PractitionerRole,RelatedPerson
E	signature	!*	Signature
T	Contract.friendly	nested	BackboneElement
E	content[x]	!	Attachment Reference,Composition,DocumentReference,QuestionnaireResponse
T	Contract.legal	nested	BackboneElement
E	content[x]	!	Attachment Reference,Composition,DocumentReference,QuestionnaireResponse
T	Contract.rule	nested	BackboneElement
E	content[x]	!	Attachment Reference,DocumentReference
T	Count	complex	Quantity
I	cnt-3	error	(code.exists() or value.empty()) and (system.empty() or system = %ucum) and (code.empty() or code = '1') and (value.empty() or value.hasValue().not() or value.toString().contains('.').not())	There SHALL be a code with a value of "1" if there is a value. If system is present, it SHALL be UCUM.  If present, the value SHALL be a whole number.
T	Coverage	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	fm-status
E	type	s	CodeableConcept
E	policyHolder	s	Reference,Patient,RelatedPerson,Organization
E	subscriber	s	Reference,Patient,RelatedPerson
E	subscriberId	s	string
E	beneficiary	!s	Reference,Patient
E	dependent	s	string
E	relationship		CodeableConcept
E	period	s	Period
E	payor	!*s	Reference,Organization,Patient,RelatedPerson
E	class	*	Coverage.class
E	order	s	positiveInt
E	network	s	string
E	costToBeneficiary	*	Coverage.costToBeneficiary
E	subrogation		boolean
E	contract	*	Reference,Contract
T	Coverage.class	nested	BackboneElement
E	type	!s	CodeableConcept
E	value	!s	string
E	name	s	string
T	Coverage.costToBeneficiary	nested	BackboneElement
E	type	s	CodeableConcept
E	value[x]	!s	SimpleQuantity Money
E	exception	*	Coverage.costToBeneficiary.exception
T	Coverage.costToBeneficiary.exception	nested	BackboneElement
E	type	!s	CodeableConcept
E	period	s	Period
T	CoverageEligibilityRequest	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	fm-status
E	priority		CodeableConcept
E	purpose	!*s	code	eligibilityrequest-purpose
E	patient	!s	Reference,Patient
E	serviced[x]		date Period
E	created	!s	dateTime
E	enterer		Reference,Practitioner,PractitionerRole
E	provider		Reference,Practitioner,PractitionerRole,Organization
E	insurer	!s	Reference,Organization
E	facility		Reference,Location
E	supportingInfo	*	CoverageEligibilityRequest.supportingInfo
E	insurance	*	CoverageEligibilityRequest.insurance
E	item	*	CoverageEligibilityRequest.item
T	CoverageEligibilityRequest.supportingInfo	nested	BackboneElement
E	sequence	!	positiveInt
E	information	!	Reference
E	appliesToAll		boolean
T	CoverageEligibilityRequest.insurance	nested	BackboneElement
E	focal		boolean
E	coverage	!	Reference,Coverage
E	businessArrangement		string
T	CoverageEligibilityRequest.item	nested	BackboneElement
E	supportingInfoSequence	*	positiveInt
E	category		CodeableConcept
E	productOrService		CodeableConcept
E	modifier	*	CodeableConcept
E	provider		Reference,Practitioner,PractitionerRole
E	quantity		SimpleQuantity
E	unitPrice		Money
E	facility		Reference,Location,Organization
E	diagnosis	*	CoverageEligibilityRequest.item.diagnosis
E	detail	*	Reference
T	CoverageEligibilityRequest.item.diagnosis	nested	BackboneElement
E	diagnosis[x]		CodeableConcept Reference,Condition
T	CoverageEligibilityResponse	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	fm-status
E	purpose	!*s	code	eligibilityresponse-purpose
E	patient	!s	Reference,Patient
E	serviced[x]		date Period
E	created	!s	dateTime
E	requestor		Reference,Practitioner,PractitionerRole,Organization
E	request	!s	Reference,CoverageEligibilityRequest
E	outcome	!s	code	remittance-outcome
E	disposition		string
E	insurer	!s	Reference,Organization
E	insurance	*	CoverageEligibilityResponse.insurance
E	preAuthRef		string
E	form		CodeableConcept
E	error	*	CoverageEligibilityResponse.error
T	CoverageEligibilityResponse.insurance	nested	BackboneElement
E	coverage	!s	Reference,Coverage
E	inforce		boolean
E	benefitPeriod		Period
E	item	*	CoverageEligibilityResponse.insurance.item
T	CoverageEligibilityResponse.insurance.item	nested	BackboneElement
I	ces-1	error	category.exists() xor productOrService.exists()	SHALL contain a category or a billcode but not both.
E	category		CodeableConcept
E	productOrService		CodeableConcept
E	modifier	*	CodeableConcept
E	provider		Reference,Practitioner,PractitionerRole
E	excluded		boolean
E	name		string
E	description		string
E	network		CodeableConcept
E	unit		CodeableConcept
E	term		CodeableConcept
E	benefit	*	CoverageEligibilityResponse.insurance.item.benefit
E	authorizationRequired		boolean
E	authorizationSupporting	*	CodeableConcept
E	authorizationUrl		uri
T	CoverageEligibilityResponse.insurance.item.benefit	nested	BackboneElement
E	type	!	CodeableConcept
E	allowed[x]		unsignedInt string Money
E	used[x]		unsignedInt string Money
T	CoverageEligibilityResponse.error	nested	BackboneElement
E	code	!	CodeableConcept
T	DetectedIssue	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	observation-status
E	code	s	CodeableConcept
E	severity	s	code	detectedissue-severity
E	patient	s	Reference,Patient
E	identified[x]	s	dateTime Period
E	author	s	Reference,Practitioner,PractitionerRole,Device
E	implicated	*s	Reference
E	evidence	*	DetectedIssue.evidence
E	detail		string
E	reference		uri
E	mitigation	*	DetectedIssue.mitigation
T	DetectedIssue.evidence	nested	BackboneElement
E	code	*	CodeableConcept
E	detail	*	Reference
T	DetectedIssue.mitigation	nested	BackboneElement
E	action	!	CodeableConcept
E	date		dateTime
E	author		Reference,Practitioner,PractitionerRole
T	Device	resource	DomainResource
E	identifier	*	Identifier
E	definition		Reference,DeviceDefinition
E	udiCarrier	*s	Device.udiCarrier
E	status	sm	code	device-status
E	statusReason	*	CodeableConcept
E	distinctIdentifier		string
E	manufacturer		string
E	manufactureDate		dateTime
E	expirationDate		dateTime
E	lotNumber		string
E	serialNumber		string
E	deviceName	*	Device.deviceName
E	modelNumber		string
E	partNumber		string
E	type		CodeableConcept
E	specialization	*	Device.specialization
E	version	*	Device.version
E	property	*	Device.property
E	patient		Reference,Patient
E	owner		Reference,Organization
E	contact	*	ContactPoint
E	location		Reference,Location
E	url		uri
E	note	*	Annotation
E	safety	*s	CodeableConcept
E	parent		Reference,Device
T	Device.udiCarrier	nested	BackboneElement
E	deviceIdentifier	s	string
E	issuer		uri
E	jurisdiction		uri
E	carrierAIDC	s	base64Binary
E	carrierHRF	s	string
E	entryType		code	udi-entry-type
T	Device.deviceName	nested	BackboneElement
E	name	!	string
E	type	!	code	device-nametype
T	Device.specialization	nested	BackboneElement
E	systemType	!	CodeableConcept
E	version		string
T	Device.version	nested	BackboneElement
E	type		CodeableConcept
E	component		Identifier
E	value	!	string
T	Device.property	nested	BackboneElement
E	type	!	CodeableConcept
E	valueQuantity	*	Quantity
E	valueCode	*	CodeableConcept
T	DeviceDefinition	resource	DomainResource
E	identifier	*	Identifier
E	udiDeviceIdentifier	*	DeviceDefinition.udiDeviceIdentifier
E	manufacturer[x]		string Reference,Organization
E	deviceName	*	DeviceDefinition.deviceName
E	modelNumber		string
E	type		CodeableConcept
E	specialization	*	DeviceDefinition.specialization
E	version	*	string
E	safety	*s	CodeableConcept
E	shelfLifeStorage	*	ProductShelfLife
E	physicalCharacteristics		ProdCharacteristic
E	languageCode	*	CodeableConcept
E	capability	*	DeviceDefinition.capability
E	property	*	DeviceDefinition.property
E	owner		Reference,Organization
E	contact	*	ContactPoint
E	url		uri
E	onlineInformation		uri
E	note	*	Annotation
E	quantity		Quantity
E	parentDevice	s	Reference,DeviceDefinition
E	material	*	DeviceDefinition.material
T	DeviceDefinition.udiDeviceIdentifier	nested	BackboneElement
E	deviceIdentifier	!	string
E	issuer	!	uri
E	jurisdiction	!	uri
T	DeviceDefinition.deviceName	nested	BackboneElement
E	name	!	string
E	type	!	code	device-nametype
T	DeviceDefinition.specialization	nested	BackboneElement
E	systemType	!	string
E	version		string
T	DeviceDefinition.capability	nested	BackboneElement
E	type	!	CodeableConcept
E	description	*	CodeableConcept
T	DeviceDefinition.property	nested	BackboneElement
E	type	!	CodeableConcept
E	valueQuantity	*	Quantity
E	valueCode	*	CodeableConcept
T	DeviceDefinition.material	nested	BackboneElement
E	substance	!	CodeableConcept
E	alternate		boolean
E	allergenicIndicator		boolean
T	DeviceMetric	resource	DomainResource
E	identifier	*s	Identifier
E	type	!s	CodeableConcept
E	unit	s	CodeableConcept
E	source	s	Reference,Device
E	parent	s	Reference,Device
E	operationalStatus	s	code	metric-operational-status
E	color	s	code	metric-color
E	category	!s	code	metric-category
E	measurementPeriod	s	Timing
E	calibration	*s	DeviceMetric.calibration
T	DeviceMetric.calibration	nested	BackboneElement
E	type	s	code	metric-calibration-type
E	state	s	code	metric-calibration-state
E	time	s	instant
T	DeviceRequest	resource	DomainResource
E	identifier	*s	Identifier
E	instantiatesCanonical	*s	canonical,ActivityDefinition,PlanDefinition
E	instantiatesUri	*s	uri
E	basedOn	*s	Reference
E	priorRequest	*s	Reference
E	groupIdentifier	s	Identifier
E	status	sm	code	request-status
E	intent	!sm	code	request-intent
E	priority	s	code	request-priority
E	code[x]	!s	Reference,Device CodeableConcept
E	parameter	*	DeviceRequest.parameter
E	subject	!s	Reference,Patient,Group,Location,Device
E	encounter	s	Reference,Encounter
E	occurrence[x]	s	dateTime Period Timing
E	authoredOn	s	dateTime
E	requester	s	Reference,Device,Practitioner,PractitionerRole,Organization
E	performerType	s	CodeableConcept
E	performer	s	Reference,Practitioner,PractitionerRole,Organization,CareTeam,HealthcareService,Patient,Device,RelatedPerson
E	reasonCode	*s	CodeableConcept
E	reasonReference	*s	Reference,Condition,Observation,DiagnosticReport,DocumentReference
E	insurance	*	Reference,Coverage,ClaimResponse
E	supportingInfo	*	Reference
E	note	*	Annotation
E	relevantHistory	*	Reference,Provenance
T	DeviceRequest.parameter	nested	BackboneElement
E	code		CodeableConcept
E	value[x]		CodeableConcept Quantity Range boolean
T	DeviceUseStatement	resource	DomainResource
E	identifier	*s	Identifier
E	basedOn	*s	Reference,ServiceRequest
E	status	!sm	code	device-statement-status
E	subject	!s	Reference,Patient,Group
E	derivedFrom	*s	Reference,ServiceRequest,Procedure,Claim,Observation,QuestionnaireResponse,DocumentReference
E	timing[x]	s	Timing Period dateTime
E	recordedOn	s	dateTime
E	source	s	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson
E	device	!s	Reference,Device
E	reasonCode	*s	CodeableConcept
E	reasonReference	*s	Reference,Condition,Observation,DiagnosticReport,DocumentReference,Media
E	bodySite	s	CodeableConcept
E	note	*	Annotation
T	DiagnosticReport	resource	DomainResource
E	identifier	*s	Identifier
E	basedOn	*	Reference,CarePlan,ImmunizationRecommendation,MedicationRequest,NutritionOrder,ServiceRequest
E	status	!sm	code	diagnostic-report-status
E	category	*s	CodeableConcept
E	code	!s	CodeableConcept
E	subject	s	Reference,Patient,Group,Device,Location
E	encounter	s	Reference,Encounter
E	effective[x]	s	dateTime Period
E	issued	s	instant
E	performer	*s	Reference,Practitioner,PractitionerRole,Organization,CareTeam
E	resultsInterpreter	*s	Reference,Practitioner,PractitionerRole,Organization,CareTeam
E	specimen	*	Reference,Specimen
E	result	*	Reference,Observation
E	imagingStudy	*	Reference,ImagingStudy
E	media	*s	DiagnosticReport.media
E	conclusion		string
E	conclusionCode	*	CodeableConcept
E	presentedForm	*	Attachment
T	DiagnosticReport.media	nested	BackboneElement
E	comment		string
E	link	!s	Reference,Media
T	Distance	complex	Quantity
I	dis-1	error	(code.exists() or value.empty()) and (system.empty() or system = %ucum)	There SHALL be a code if there is a value and it SHALL be an expression of length.  If system is present, it SHALL be UCUM.
T	DocumentManifest	resource	DomainResource
E	masterIdentifier	s	Identifier
E	identifier	*s	Identifier
E	status	!sm	code	document-reference-status
E	type	s	CodeableConcept
E	subject	s	Reference,Patient,Practitioner,Group,Device
E	created		dateTime
E	author	*s	Reference,Practitioner,PractitionerRole,Organization,Device,Patient,RelatedPerson
E	recipient	*	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson,Organization
E	source		uri
E	description	s	string
E	content	!*s	Reference
E	related	*	DocumentManifest.related
T	DocumentManifest.related	nested	BackboneElement
E	identifier		Identifier
E	ref		Reference
T	DocumentReference	resource	DomainResource
E	masterIdentifier	s	Identifier
E	identifier	*s	Identifier
E	status	!sm	code	document-reference-status
E	docStatus	s	code	composition-status
E	type	s	CodeableConcept
E	category	*s	CodeableConcept
E	subject	s	Reference,Patient,Practitioner,Group,Device
E	date	s	instant
E	author	*s	Reference,Practitioner,PractitionerRole,Organization,Device,Patient,RelatedPerson
E	authenticator		Reference,Practitioner,PractitionerRole,Organization
E	custodian		Reference,Organization
E	relatesTo	*s	DocumentReference.relatesTo
E	description	s	string
E	securityLabel	*s	CodeableConcept
E	content	!*s	DocumentReference.content
E	context	s	DocumentReference.context
T	DocumentReference.relatesTo	nested	BackboneElement
E	code	!s	code	document-relationship-type
E	target	!s	Reference,DocumentReference
T	DocumentReference.content	nested	BackboneElement
E	attachment	!s	Attachment
E	format	s	Coding
T	DocumentReference.context	nested	BackboneElement
E	encounter	*	Reference,Encounter,EpisodeOfCare
E	event	*	CodeableConcept
E	period	s	Period
E	facilityType		CodeableConcept
E	practiceSetting		CodeableConcept
E	sourcePatientInfo		Reference,Patient
E	related	*	Reference
T	Dosage	complex	BackboneElement
E	sequence	s	integer
E	text	s	string
E	additionalInstruction	*s	CodeableConcept
E	patientInstruction	s	string
E	timing	s	Timing
E	asNeeded[x]	s	boolean CodeableConcept
E	site	s	CodeableConcept
E	route	s	CodeableConcept
E	method	s	CodeableConcept
E	doseAndRate	*s	Dosage.doseAndRate
E	maxDosePerPeriod	s	Ratio
E	maxDosePerAdministration	s	SimpleQuantity
E	maxDosePerLifetime	s	SimpleQuantity
T	Dosage.doseAndRate	nested	Element
E	type	s	CodeableConcept
E	dose[x]	s	Range SimpleQuantity
E	rate[x]	s	Ratio Range SimpleQuantity
T	Duration	complex	Quantity
I	drt-1	error	code.exists() implies ((system = %ucum) and value.exists())	There SHALL be a code if there is a value and it SHALL be an expression of time.  If system is present, it SHALL be UCUM.
T	EffectEvidenceSynthesis	resource	DomainResource
I	ees-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	status	!sm	code	publication-status
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	note	*	Annotation
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	synthesisType		CodeableConcept
E	studyType		CodeableConcept
E	population	!s	Reference,EvidenceVariable
E	exposure	!s	Reference,EvidenceVariable
E	exposureAlternative	!s	Reference,EvidenceVariable
E	outcome	!s	Reference,EvidenceVariable
E	sampleSize		EffectEvidenceSynthesis.sampleSize
E	resultsByExposure	*	EffectEvidenceSynthesis.resultsByExposure
E	effectEstimate	*s	EffectEvidenceSynthesis.effectEstimate
E	certainty	*	EffectEvidenceSynthesis.certainty
T	EffectEvidenceSynthesis.sampleSize	nested	BackboneElement
E	description		string
E	numberOfStudies		integer
E	numberOfParticipants		integer
T	EffectEvidenceSynthesis.resultsByExposure	nested	BackboneElement
E	description		string
E	exposureState		code	exposure-state
E	variantState		CodeableConcept
E	riskEvidenceSynthesis	!	Reference,RiskEvidenceSynthesis
T	EffectEvidenceSynthesis.effectEstimate	nested	BackboneElement
E	description		string
E	type		CodeableConcept
E	variantState		CodeableConcept
E	value		decimal
E	unitOfMeasure		CodeableConcept	ucum-units
E	precisionEstimate	*	EffectEvidenceSynthesis.effectEstimate.precisionEstimate
T	EffectEvidenceSynthesis.effectEstimate.precisionEstimate	nested	BackboneElement
E	type		CodeableConcept
E	level		decimal
E	from		decimal
E	to		decimal
T	EffectEvidenceSynthesis.certainty	nested	BackboneElement
E	rating	*	CodeableConcept
E	note	*	Annotation
E	certaintySubcomponent	*	EffectEvidenceSynthesis.certainty.certaintySubcomponent
T	EffectEvidenceSynthesis.certainty.certaintySubcomponent	nested	BackboneElement
E	type		CodeableConcept
E	rating	*	CodeableConcept
E	note	*	Annotation
T	ElementDefinition	complex	BackboneElement
I	eld-2	error	min.empty() or max.empty() or (max = '*') or iif(max != '*', min <= max.toInteger())	Min <= Max
I	eld-5	error	contentReference.empty() or (type.empty() and defaultValue.empty() and fixed.empty() and pattern.empty() and example.empty() and minValue.empty() and maxValue.empty() and maxLength.empty() and binding.empty())	if the element definition has a contentReference, it cannot have type, defaultValue, fixed, pattern, example, minValue, maxValue, maxLength, or binding
I	eld-6	error	fixed.empty() or (type.count()  <= 1)	Fixed value may only be specified if there is one type
I	eld-7	error	pattern.empty() or (type.count() <= 1)	Pattern may only be specified if there is one type
I	eld-8	error	pattern.empty() or fixed.empty()	Pattern and fixed are mutually exclusive
I	eld-11	error	binding.empty() or type.code.empty() or type.select((code = 'code') or (code = 'Coding') or (code='CodeableConcept') or (code = 'Quantity') or (code = 'string') or (code = 'uri')).exists()	Binding can only be present for coded elements, string, and uri
I	eld-13	error	type.select(code).isDistinct()	Types must be unique by code
I	eld-14	error	constraint.select(key).isDistinct()	Constraints must be unique by key
I	eld-15	error	defaultValue.empty() or meaningWhenMissing.empty()	default value and meaningWhenMissing are mutually exclusive
I	eld-16	error	sliceName.empty() or sliceName.matches('^[a-zA-Z0-9\\/\\-_\\[\\]\\@]+$')	sliceName must be composed of proper tokens separated by "/"
I	eld-18	error	(isModifier.exists() and isModifier) implies isModifierReason.exists()	Must have a modifier reason if isModifier = true
I	eld-19	error	path.matches('[^\\s\\.,:;\\\'"\\/|?!@#$%&*()\\[\\]{}]{1,64}(\\.[^\\s\\.,:;\\\'"\\/|?!@#$%&*()\\[\\]{}]{1,64}(\\[x\\])?(\\:[^\\s\\.]+)?)*')	Element names cannot include some special characters
I	eld-20	warning	path.matches('[A-Za-z][A-Za-z0-9]*(\\.[a-z][A-Za-z0-9]*(\\[x])?)*')	Element names should be simple alphanumerics with a max of 64 characters, or code generation tools may be broken
I	eld-22	error	sliceIsConstraining.exists() implies sliceName.exists()	sliceIsConstraining can only appear if slicename is present
E	path	!s	string
E	representation	*s	code	property-representation
E	sliceName	s	string
E	sliceIsConstraining	s	boolean
E	label	s	string
E	code	*s	Coding
E	slicing	s	ElementDefinition.slicing
E	short	s	string
E	definition	s	markdown
E	comment	s	markdown
E	requirements	s	markdown
E	alias	*s	string
E	min	s	unsignedInt
E	max	s	string
J	eld-3	error	empty() or ($this = '*') or (toInteger() >= 0)	Max SHALL be a number or "*"
E	base	s	ElementDefinition.base
E	contentReference	s	uri
E	type	*s	ElementDefinition.type
E	defaultValue[x]	s	base64Binary boolean canonical code date dateTime decimal id instant integer markdown oid positiveInt string time unsignedInt uri url uuid Address Age Annotation Attachment CodeableConcept Coding ContactPoint Count Distance Duration HumanName Identifier Money Period Quantity Range Ratio Reference SampledData Signature Timing ContactDetail Contributor DataRequirement Expression ParameterDefinition RelatedArtifact TriggerDefinition UsageContext Dosage Meta
E	meaningWhenMissing	s	markdown
E	orderMeaning	s	string
E	fixed[x]	s	base64Binary boolean canonical code date dateTime decimal id instant integer markdown oid positiveInt string time unsignedInt uri url uuid Address Age Annotation Attachment CodeableConcept Coding ContactPoint Count Distance Duration HumanName Identifier Money Period Quantity Range Ratio Reference SampledData Signature Timing ContactDetail Contributor DataRequirement Expression ParameterDefinition RelatedArtifact TriggerDefinition UsageContext Dosage Meta
E	pattern[x]	s	base64Binary boolean canonical code date dateTime decimal id instant integer markdown oid positiveInt string time unsignedInt uri url uuid Address Age Annotation Attachment CodeableConcept Coding ContactPoint Count Distance Duration HumanName Identifier Money Period Quantity Range Ratio Reference SampledData Signature Timing ContactDetail Contributor DataRequirement Expression ParameterDefinition RelatedArtifact TriggerDefinition UsageContext Dosage Meta
E	example	*s	ElementDefinition.example
E	minValue[x]	s	date dateTime instant time decimal integer positiveInt unsignedInt Quantity
E	maxValue[x]	s	date dateTime instant time decimal integer positiveInt unsignedInt Quantity
E	maxLength	s	integer
E	condition	*s	id
E	constraint	*s	ElementDefinition.constraint
E	mustSupport	s	boolean
E	isModifier	s	boolean
E	isModifierReason	s	string
E	isSummary	s	boolean
E	binding	s	ElementDefinition.binding
E	mapping	*s	ElementDefinition.mapping
T	ElementDefinition.slicing	nested	Element
I	eld-1	error	discriminator.exists() or description.exists()	If there are no discriminators, there must be a definition
E	discriminator	*s	ElementDefinition.slicing.discriminator
E	description	s	string
E	ordered	s	boolean
E	rules	!s	code	resource-slicing-rules
T	ElementDefinition.slicing.discriminator	nested	Element
E	type	!s	code	discriminator-type
E	path	!s	string
T	ElementDefinition.base	nested	Element
E	path	!s	string
E	min	!s	unsignedInt
E	max	!s	string
T	ElementDefinition.type	nested	Element
I	eld-4	error	aggregation.empty() or (code = 'Reference') or (code = 'canonical')	Aggregation may only be specified if one of the allowed types for the element is a reference
I	eld-17	error	(code='Reference' or code = 'canonical') or targetProfile.empty()	targetProfile is only allowed if the type is Reference or canonical
E	code	!s	uri
E	profile	*s	canonical,StructureDefinition,ImplementationGuide
E	targetProfile	*s	canonical,StructureDefinition,ImplementationGuide
E	aggregation	*s	code	resource-aggregation-mode
E	versioning	s	code	reference-version-rules
T	ElementDefinition.example	nested	Element
E	label	!s	string
E	value[x]	!s	base64Binary boolean canonical code date dateTime decimal id instant integer markdown oid positiveInt string time unsignedInt uri url uuid Address Age Annotation Attachment CodeableConcept Coding ContactPoint Count Distance Duration HumanName Identifier Money Period Quantity Range Ratio Reference SampledData Signature Timing ContactDetail Contributor DataRequirement Expression ParameterDefinition RelatedArtifact TriggerDefinition UsageContext Dosage Meta
T	ElementDefinition.constraint	nested	Element
I	eld-21	warning	expression.exists()	Constraints should have an expression or else validators will not be able to enforce them
E	key	!s	id
E	requirements	s	string
E	severity	!s	code	constraint-severity
E	human	!s	string
E	expression	s	string
E	xpath	s	string
E	source	s	canonical,StructureDefinition
T	ElementDefinition.binding	nested	Element
I	eld-12	error	valueSet.exists() implies (valueSet.startsWith('http:') or valueSet.startsWith('https') or valueSet.startsWith('urn:'))	ValueSet SHALL start with http:// or https:// or urn:
E	strength	!s	code	binding-strength
E	description	s	string
E	valueSet	s	canonical,ValueSet
T	ElementDefinition.mapping	nested	Element
E	identity	!s	id
E	language	s	code	mimetypes
E	map	!s	string
E	comment	s	string
T	Encounter	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	encounter-status
E	statusHistory	*	Encounter.statusHistory
E	class	!s	Coding
E	classHistory	*	Encounter.classHistory
E	type	*s	CodeableConcept
E	serviceType	s	CodeableConcept
E	priority		CodeableConcept
E	subject	s	Reference,Patient,Group
E	episodeOfCare	*s	Reference,EpisodeOfCare
E	basedOn	*	Reference,ServiceRequest
E	participant	*s	Encounter.participant
E	appointment	*s	Reference,Appointment
E	period		Period
E	length		Duration
E	reasonCode	*s	CodeableConcept
E	reasonReference	*s	Reference,Condition,Procedure,Observation,ImmunizationRecommendation
E	diagnosis	*s	Encounter.diagnosis
E	account	*	Reference,Account
E	hospitalization		Encounter.hospitalization
E	location	*	Encounter.location
E	serviceProvider		Reference,Organization
E	partOf		Reference,Encounter
T	Encounter.statusHistory	nested	BackboneElement
E	status	!	code	encounter-status
E	period	!	Period
T	Encounter.classHistory	nested	BackboneElement
E	class	!	Coding
E	period	!	Period
T	Encounter.participant	nested	BackboneElement
E	type	*s	CodeableConcept
E	period		Period
E	individual	s	Reference,Practitioner,PractitionerRole,RelatedPerson
T	Encounter.diagnosis	nested	BackboneElement
E	condition	!s	Reference,Condition,Procedure
E	use		CodeableConcept
E	rank		positiveInt
T	Encounter.hospitalization	nested	BackboneElement
E	preAdmissionIdentifier		Identifier
E	origin		Reference,Location,Organization
E	admitSource		CodeableConcept
E	reAdmission		CodeableConcept
E	dietPreference	*	CodeableConcept
E	specialCourtesy	*	CodeableConcept
E	specialArrangement	*	CodeableConcept
E	destination		Reference,Location,Organization
E	dischargeDisposition		CodeableConcept
T	Encounter.location	nested	BackboneElement
E	location	!	Reference,Location
E	status		code	encounter-location-status
E	physicalType		CodeableConcept
E	period		Period
T	Endpoint	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	endpoint-status
E	connectionType	!s	Coding
E	name	s	string
E	managingOrganization	s	Reference,Organization
E	contact	*	ContactPoint
E	period	s	Period
E	payloadType	!*s	CodeableConcept
E	payloadMimeType	*s	code	mimetypes
E	address	!s	url
E	header	*	string
T	EnrollmentRequest	resource	DomainResource
E	identifier	*	Identifier
E	status	sm	code	fm-status
E	created		dateTime
E	insurer		Reference,Organization
E	provider		Reference,Practitioner,PractitionerRole,Organization
E	candidate		Reference,Patient
E	coverage		Reference,Coverage
T	EnrollmentResponse	resource	DomainResource
E	identifier	*	Identifier
E	status	sm	code	fm-status
E	request		Reference,EnrollmentRequest
E	outcome		code	remittance-outcome
E	disposition		string
E	created		dateTime
E	organization		Reference,Organization
E	requestProvider		Reference,Practitioner,PractitionerRole,Organization
T	EpisodeOfCare	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	episode-of-care-status
E	statusHistory	*	EpisodeOfCare.statusHistory
E	type	*s	CodeableConcept
E	diagnosis	*s	EpisodeOfCare.diagnosis
E	patient	!s	Reference,Patient
E	managingOrganization	s	Reference,Organization
E	period	s	Period
E	referralRequest	*	Reference,ServiceRequest
E	careManager		Reference,Practitioner,PractitionerRole
E	team	*	Reference,CareTeam
E	account	*	Reference,Account
T	EpisodeOfCare.statusHistory	nested	BackboneElement
E	status	!	code	episode-of-care-status
E	period	!	Period
T	EpisodeOfCare.diagnosis	nested	BackboneElement
E	condition	!s	Reference,Condition
E	role	s	CodeableConcept
E	rank	s	positiveInt
T	EventDefinition	resource	DomainResource
I	evd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	subtitle		string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	subject[x]		CodeableConcept Reference,Group
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	usage		string
E	copyright		markdown
E	approvalDate	s	date
E	lastReviewDate	s	date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	trigger	!*s	TriggerDefinition
T	Evidence	resource	DomainResource
I	evi-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	shortTitle		string
E	subtitle		string
E	status	!sm	code	publication-status
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	note	*	Annotation
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	exposureBackground	!s	Reference,EvidenceVariable
E	exposureVariant	*s	Reference,EvidenceVariable
E	outcome	*s	Reference,EvidenceVariable
T	EvidenceVariable	resource	DomainResource
I	evv-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	shortTitle	s	string
E	subtitle		string
E	status	!sm	code	publication-status
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	note	*	Annotation
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	type	s	code	variable-type
E	characteristic	!*s	EvidenceVariable.characteristic
T	EvidenceVariable.characteristic	nested	BackboneElement
E	description		string
E	definition[x]	!s	Reference,Group canonical,ActivityDefinition CodeableConcept Expression DataRequirement TriggerDefinition
E	usageContext	*	UsageContext
E	exclude		boolean
E	participantEffective[x]		dateTime Period Duration Timing
E	timeFromStart		Duration
E	groupMeasure		code	group-measure
T	ExampleScenario	resource	DomainResource
I	esc-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	copyright		markdown
E	purpose		markdown
E	actor	*	ExampleScenario.actor
E	instance	*	ExampleScenario.instance
E	process	*	ExampleScenario.process
E	workflow	*	canonical,ExampleScenario
T	ExampleScenario.actor	nested	BackboneElement
E	actorId	!	string
E	type	!	code	examplescenario-actor-type
E	name		string
E	description		markdown
T	ExampleScenario.instance	nested	BackboneElement
E	resourceId	!	string
E	resourceType	!	code	resource-types
E	name		string
E	description		markdown
E	version	*	ExampleScenario.instance.version
E	containedInstance	*	ExampleScenario.instance.containedInstance
T	ExampleScenario.instance.version	nested	BackboneElement
E	versionId	!	string
E	description	!	markdown
T	ExampleScenario.instance.containedInstance	nested	BackboneElement
E	resourceId	!	string
E	versionId		string
T	ExampleScenario.process	nested	BackboneElement
E	title	!s	string
E	description		markdown
E	preConditions		markdown
E	postConditions		markdown
E	step	*	ExampleScenario.process.step
T	ExampleScenario.process.step	nested	BackboneElement
E	process	*r	ExampleScenario.process
E	pause		boolean
E	operation		ExampleScenario.process.step.operation
E	alternative	*	ExampleScenario.process.step.alternative
T	ExampleScenario.process.step.operation	nested	BackboneElement
E	number	!	string
E	type		string
E	name		string
E	initiator		string
E	receiver		string
E	description		markdown
E	initiatorActive		boolean
E	receiverActive		boolean
E	request	r	ExampleScenario.instance.containedInstance
E	response	r	ExampleScenario.instance.containedInstance
T	ExampleScenario.process.step.alternative	nested	BackboneElement
E	title	!	string
E	description		markdown
E	step	*r	ExampleScenario.process.step
T	ExplanationOfBenefit	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	explanationofbenefit-status
E	type	!s	CodeableConcept
E	subType		CodeableConcept
E	use	!s	code	claim-use
E	patient	!s	Reference,Patient
E	billablePeriod	s	Period
E	created	!s	dateTime
E	enterer		Reference,Practitioner,PractitionerRole
E	insurer	!s	Reference,Organization
E	provider	!s	Reference,Practitioner,PractitionerRole,Organization
E	priority		CodeableConcept
E	fundsReserveRequested		CodeableConcept
E	fundsReserve		CodeableConcept
E	related	*	ExplanationOfBenefit.related
E	prescription		Reference,MedicationRequest,VisionPrescription
E	originalPrescription		Reference,MedicationRequest
E	payee		ExplanationOfBenefit.payee
E	referral		Reference,ServiceRequest
E	facility		Reference,Location
E	claim		Reference,Claim
E	claimResponse		Reference,ClaimResponse
E	outcome	!s	code	remittance-outcome
E	disposition		string
E	preAuthRef	*	string
E	preAuthRefPeriod	*	Period
E	careTeam	*	ExplanationOfBenefit.careTeam
E	supportingInfo	*	ExplanationOfBenefit.supportingInfo
E	diagnosis	*	ExplanationOfBenefit.diagnosis
E	procedure	*	ExplanationOfBenefit.procedure
E	precedence		positiveInt
E	insurance	!*s	ExplanationOfBenefit.insurance
E	accident		ExplanationOfBenefit.accident
E	item	*	ExplanationOfBenefit.item
E	addItem	*	ExplanationOfBenefit.addItem
E	adjudication	*r	ExplanationOfBenefit.item.adjudication
E	total	*s	ExplanationOfBenefit.total
E	payment		ExplanationOfBenefit.payment
E	formCode		CodeableConcept
E	form		Attachment
E	processNote	*	ExplanationOfBenefit.processNote
E	benefitPeriod		Period
E	benefitBalance	*	ExplanationOfBenefit.benefitBalance
T	ExplanationOfBenefit.related	nested	BackboneElement
E	claim		Reference,Claim
E	relationship		CodeableConcept
E	reference		Identifier
T	ExplanationOfBenefit.payee	nested	BackboneElement
E	type		CodeableConcept
E	party		Reference,Practitioner,PractitionerRole,Organization,Patient,RelatedPerson
T	ExplanationOfBenefit.careTeam	nested	BackboneElement
E	sequence	!	positiveInt
E	provider	!	Reference,Practitioner,PractitionerRole,Organization
E	responsible		boolean
E	role		CodeableConcept
E	qualification		CodeableConcept
T	ExplanationOfBenefit.supportingInfo	nested	BackboneElement
E	sequence	!	positiveInt
E	category	!	CodeableConcept
E	code		CodeableConcept
E	timing[x]		date Period
E	value[x]		boolean string Quantity Attachment Reference
E	reason		Coding
T	ExplanationOfBenefit.diagnosis	nested	BackboneElement
E	sequence	!	positiveInt
E	diagnosis[x]	!	CodeableConcept Reference,Condition
E	type	*	CodeableConcept
E	onAdmission		CodeableConcept
E	packageCode		CodeableConcept
T	ExplanationOfBenefit.procedure	nested	BackboneElement
E	sequence	!	positiveInt
E	type	*	CodeableConcept
E	date		dateTime
E	procedure[x]	!	CodeableConcept Reference,Procedure
E	udi	*	Reference,Device
T	ExplanationOfBenefit.insurance	nested	BackboneElement
E	focal	!s	boolean
E	coverage	!s	Reference,Coverage
E	preAuthRef	*	string
T	ExplanationOfBenefit.accident	nested	BackboneElement
E	date		date
E	type		CodeableConcept
E	location[x]		Address Reference,Location
T	ExplanationOfBenefit.item	nested	BackboneElement
E	sequence	!	positiveInt
E	careTeamSequence	*	positiveInt
E	diagnosisSequence	*	positiveInt
E	procedureSequence	*	positiveInt
E	informationSequence	*	positiveInt
E	revenue		CodeableConcept
E	category		CodeableConcept
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	programCode	*	CodeableConcept
E	serviced[x]		date Period
E	location[x]		CodeableConcept Address Reference,Location
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	udi	*	Reference,Device
E	bodySite		CodeableConcept
E	subSite	*	CodeableConcept
E	encounter	*	Reference,Encounter
E	noteNumber	*	positiveInt
E	adjudication	*	ExplanationOfBenefit.item.adjudication
E	detail	*	ExplanationOfBenefit.item.detail
T	ExplanationOfBenefit.item.adjudication	nested	BackboneElement
E	category	!	CodeableConcept
E	reason		CodeableConcept
E	amount		Money
E	value		decimal
T	ExplanationOfBenefit.item.detail	nested	BackboneElement
E	sequence	!	positiveInt
E	revenue		CodeableConcept
E	category		CodeableConcept
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	programCode	*	CodeableConcept
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	udi	*	Reference,Device
E	noteNumber	*	positiveInt
E	adjudication	*r	ExplanationOfBenefit.item.adjudication
E	subDetail	*	ExplanationOfBenefit.item.detail.subDetail
T	ExplanationOfBenefit.item.detail.subDetail	nested	BackboneElement
E	sequence	!	positiveInt
E	revenue		CodeableConcept
E	category		CodeableConcept
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	programCode	*	CodeableConcept
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	udi	*	Reference,Device
E	noteNumber	*	positiveInt
E	adjudication	*r	ExplanationOfBenefit.item.adjudication
T	ExplanationOfBenefit.addItem	nested	BackboneElement
E	itemSequence	*	positiveInt
E	detailSequence	*	positiveInt
E	subDetailSequence	*	positiveInt
E	provider	*	Reference,Practitioner,PractitionerRole,Organization
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	programCode	*	CodeableConcept
E	serviced[x]		date Period
E	location[x]		CodeableConcept Address Reference,Location
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	bodySite		CodeableConcept
E	subSite	*	CodeableConcept
E	noteNumber	*	positiveInt
E	adjudication	*r	ExplanationOfBenefit.item.adjudication
E	detail	*	ExplanationOfBenefit.addItem.detail
T	ExplanationOfBenefit.addItem.detail	nested	BackboneElement
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	noteNumber	*	positiveInt
E	adjudication	*r	ExplanationOfBenefit.item.adjudication
E	subDetail	*	ExplanationOfBenefit.addItem.detail.subDetail
T	ExplanationOfBenefit.addItem.detail.subDetail	nested	BackboneElement
E	productOrService	!	CodeableConcept
E	modifier	*	CodeableConcept
E	quantity		SimpleQuantity
E	unitPrice		Money
E	factor		decimal
E	net		Money
E	noteNumber	*	positiveInt
E	adjudication	*r	ExplanationOfBenefit.item.adjudication
T	ExplanationOfBenefit.total	nested	BackboneElement
E	category	!s	CodeableConcept
E	amount	!s	Money
T	ExplanationOfBenefit.payment	nested	BackboneElement
E	type		CodeableConcept
E	adjustment		Money
E	adjustmentReason		CodeableConcept
E	date		date
E	amount		Money
E	identifier		Identifier
T	ExplanationOfBenefit.processNote	nested	BackboneElement
E	number		positiveInt
E	type		code	note-type
E	text		string
E	language		CodeableConcept
T	ExplanationOfBenefit.benefitBalance	nested	BackboneElement
E	category	!	CodeableConcept
E	excluded		boolean
E	name		string
E	description		string
E	network		CodeableConcept
E	unit		CodeableConcept
E	term		CodeableConcept
E	financial	*	ExplanationOfBenefit.benefitBalance.financial
T	ExplanationOfBenefit.benefitBalance.financial	nested	BackboneElement
E	type	!	CodeableConcept
E	allowed[x]		unsignedInt string Money
E	used[x]		unsignedInt Money
T	FamilyMemberHistory	resource	DomainResource
I	fhs-1	error	age.empty() or born.empty()	Can have age[x] or born[x], but not both
I	fhs-2	error	age.exists() or estimatedAge.empty()	Can only have estimatedAge if age[x] is present
E	identifier	*s	Identifier
E	instantiatesCanonical	*s	canonical,PlanDefinition,Questionnaire,ActivityDefinition,Measure,OperationDefinition
E	instantiatesUri	*s	uri
E	status	!sm	code	history-status
E	dataAbsentReason	s	CodeableConcept
E	patient	!s	Reference,Patient
E	date	s	dateTime
E	name	s	string
E	relationship	!s	CodeableConcept
E	sex	s	CodeableConcept
E	born[x]		Period date string
E	age[x]	s	Age Range string
E	estimatedAge	s	boolean
E	deceased[x]	s	boolean Age Range date string
E	reasonCode	*s	CodeableConcept
E	reasonReference	*s	Reference,Condition,Observation,AllergyIntolerance,QuestionnaireResponse,DiagnosticReport,DocumentReference
E	note	*	Annotation
E	condition	*	FamilyMemberHistory.condition
T	FamilyMemberHistory.condition	nested	BackboneElement
E	code	!	CodeableConcept
E	outcome		CodeableConcept
E	contributedToDeath		boolean
E	onset[x]		Age Range Period string
E	note	*	Annotation
T	Flag	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	flag-status
E	category	*s	CodeableConcept
E	code	!s	CodeableConcept
E	subject	!s	Reference,Patient,Location,Group,Organization,Practitioner,PlanDefinition,Medication,Procedure
E	period	s	Period
E	encounter	s	Reference,Encounter
E	author	s	Reference,Device,Organization,Patient,Practitioner,PractitionerRole
T	Goal	resource	DomainResource
E	identifier	*	Identifier
E	lifecycleStatus	!sm	code	goal-status
E	achievementStatus	s	CodeableConcept
E	category	*s	CodeableConcept
E	priority	s	CodeableConcept
E	description	!s	CodeableConcept
E	subject	!s	Reference,Patient,Group,Organization
E	start[x]	s	date CodeableConcept
E	target	*	Goal.target
E	statusDate	s	date
E	statusReason		string
E	expressedBy	s	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson
E	addresses	*	Reference,Condition,Observation,MedicationStatement,NutritionOrder,ServiceRequest,RiskAssessment
E	note	*	Annotation
E	outcomeCode	*	CodeableConcept
E	outcomeReference	*	Reference,Observation
T	Goal.target	nested	BackboneElement
I	gol-1	error	(detail.exists() and measure.exists()) or detail.exists().not()	Goal.target.measure is required if Goal.target.detail is populated
E	measure	s	CodeableConcept
E	detail[x]	s	Quantity Range CodeableConcept string boolean integer Ratio
E	due[x]	s	date Duration
T	GraphDefinition	resource	DomainResource
I	gdf-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	version	s	string
E	name	!s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	start	!s	code	resource-types
E	profile		canonical,StructureDefinition
E	link	*	GraphDefinition.link
T	GraphDefinition.link	nested	BackboneElement
E	path		string
E	sliceName		string
E	min		integer
E	max		string
E	description		string
E	target	*	GraphDefinition.link.target
T	GraphDefinition.link.target	nested	BackboneElement
E	type	!	code	resource-types
E	params		string
E	profile		canonical,StructureDefinition
E	compartment	*	GraphDefinition.link.target.compartment
E	link	*r	GraphDefinition.link
T	GraphDefinition.link.target.compartment	nested	BackboneElement
E	use	!	code	graph-compartment-use
E	code	!	code	compartment-type
E	rule	!	code	graph-compartment-rule
E	expression		string
E	description		string
T	Group	resource	DomainResource
I	grp-1	error	member.empty() or (actual = true)	Can only have members if group is "actual"
E	identifier	*s	Identifier
E	active	s	boolean
E	type	!s	code	group-type
E	actual	!s	boolean
E	code	s	CodeableConcept
E	name	s	string
E	quantity	s	unsignedInt
E	managingEntity	s	Reference,Organization,RelatedPerson,Practitioner,PractitionerRole
E	characteristic	*	Group.characteristic
E	member	*	Group.member
T	Group.characteristic	nested	BackboneElement
E	code	!	CodeableConcept
E	value[x]	!	CodeableConcept boolean Quantity Range Reference
E	exclude	!	boolean
E	period		Period
T	Group.member	nested	BackboneElement
E	entity	!	Reference,Patient,Practitioner,PractitionerRole,Device,Medication,Substance,Group
E	period		Period
E	inactive		boolean
T	GuidanceResponse	resource	DomainResource
E	requestIdentifier	s	Identifier
E	identifier	*s	Identifier
E	module[x]	!s	uri canonical CodeableConcept
E	status	!sm	code	guidance-response-status
E	subject		Reference,Patient,Group
E	encounter		Reference,Encounter
E	occurrenceDateTime		dateTime
E	performer		Reference,Device
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation,DiagnosticReport,DocumentReference
E	note	*	Annotation
E	evaluationMessage	*	Reference,OperationOutcome
E	outputParameters		Reference,Parameters
E	result		Reference,CarePlan,RequestGroup
E	dataRequirement	*	DataRequirement
T	HealthcareService	resource	DomainResource
E	identifier	*s	Identifier
E	active	sm	boolean
E	providedBy	s	Reference,Organization
E	category	*s	CodeableConcept
E	type	*s	CodeableConcept
E	specialty	*s	CodeableConcept
E	location	*s	Reference,Location
E	name	s	string
E	comment	s	string
E	extraDetails		markdown
E	photo	s	Attachment
E	telecom	*	ContactPoint
E	coverageArea	*	Reference,Location
E	serviceProvisionCode	*	CodeableConcept
E	eligibility	*	HealthcareService.eligibility
E	program	*	CodeableConcept
E	characteristic	*	CodeableConcept
E	communication	*	CodeableConcept
E	referralMethod	*	CodeableConcept
E	appointmentRequired		boolean
E	availableTime	*	HealthcareService.availableTime
E	notAvailable	*	HealthcareService.notAvailable
E	availabilityExceptions		string
E	endpoint	*	Reference,Endpoint
T	HealthcareService.eligibility	nested	BackboneElement
E	code		CodeableConcept
E	comment		markdown
T	HealthcareService.availableTime	nested	BackboneElement
E	daysOfWeek	*	code	days-of-week
E	allDay		boolean
E	availableStartTime		time
E	availableEndTime		time
T	HealthcareService.notAvailable	nested	BackboneElement
E	description	!	string
E	during		Period
T	ImagingStudy	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	imagingstudy-status
E	modality	*s	Coding
E	subject	!s	Reference,Patient,Device,Group
E	encounter	s	Reference,Encounter
E	started	s	dateTime
E	basedOn	*s	Reference,CarePlan,ServiceRequest,Appointment,AppointmentResponse,Task
E	referrer	s	Reference,Practitioner,PractitionerRole
E	interpreter	*s	Reference,Practitioner,PractitionerRole
E	endpoint	*s	Reference,Endpoint
E	numberOfSeries	s	unsignedInt
E	numberOfInstances	s	unsignedInt
E	procedureReference	s	Reference,Procedure
E	procedureCode	*s	CodeableConcept
E	location	s	Reference,Location
E	reasonCode	*s	CodeableConcept
E	reasonReference	*s	Reference,Condition,Observation,Media,DiagnosticReport,DocumentReference
E	note	*s	Annotation
E	description	s	string
E	series	*s	ImagingStudy.series
T	ImagingStudy.series	nested	BackboneElement
E	uid	!s	id
E	number	s	unsignedInt
E	modality	!s	Coding
E	description	s	string
E	numberOfInstances	s	unsignedInt
E	endpoint	*s	Reference,Endpoint
E	bodySite	s	Coding
E	laterality	s	Coding
E	specimen	*s	Reference,Specimen
E	started	s	dateTime
E	performer	*s	ImagingStudy.series.performer
E	instance	*	ImagingStudy.series.instance
T	ImagingStudy.series.performer	nested	BackboneElement
E	function	s	CodeableConcept
E	actor	!s	Reference,Practitioner,PractitionerRole,Organization,CareTeam,Patient,Device,RelatedPerson
T	ImagingStudy.series.instance	nested	BackboneElement
E	uid	!	id
E	sopClass	!	Coding
E	number		unsignedInt
E	title		string
T	Immunization	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	immunization-status
E	statusReason		CodeableConcept
E	vaccineCode	!s	CodeableConcept
E	patient	!s	Reference,Patient
E	encounter		Reference,Encounter
E	occurrence[x]	!s	dateTime string
E	recorded		dateTime
E	primarySource	s	boolean
E	reportOrigin		CodeableConcept
E	location		Reference,Location
E	manufacturer		Reference,Organization
E	lotNumber		string
E	expirationDate		date
E	site		CodeableConcept
E	route		CodeableConcept
E	doseQuantity		SimpleQuantity
E	performer	*s	Immunization.performer
E	note	*s	Annotation
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation,DiagnosticReport
E	isSubpotent	sm	boolean
E	subpotentReason	*	CodeableConcept
E	education	*	Immunization.education
E	programEligibility	*	CodeableConcept
E	fundingSource		CodeableConcept
E	reaction	*	Immunization.reaction
E	protocolApplied	*	Immunization.protocolApplied
T	Immunization.performer	nested	BackboneElement
E	function	s	CodeableConcept
E	actor	!s	Reference,Practitioner,PractitionerRole,Organization
T	Immunization.education	nested	BackboneElement
I	imm-1	error	documentType.exists() or reference.exists()	One of documentType or reference SHALL be present
E	documentType		string
E	reference		uri
E	publicationDate		dateTime
E	presentationDate		dateTime
T	Immunization.reaction	nested	BackboneElement
E	date		dateTime
E	detail		Reference,Observation
E	reported		boolean
T	Immunization.protocolApplied	nested	BackboneElement
E	series		string
E	authority		Reference,Organization
E	targetDisease	*	CodeableConcept
E	doseNumber[x]	!	positiveInt string
E	seriesDoses[x]		positiveInt string
T	ImmunizationEvaluation	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	immunization-evaluation-status
E	patient	!s	Reference,Patient
E	date		dateTime
E	authority		Reference,Organization
E	targetDisease	!s	CodeableConcept
E	immunizationEvent	!s	Reference,Immunization
E	doseStatus	!s	CodeableConcept
E	doseStatusReason	*	CodeableConcept
E	description		string
E	series		string
E	doseNumber[x]		positiveInt string
E	seriesDoses[x]		positiveInt string
T	ImmunizationRecommendation	resource	DomainResource
E	identifier	*s	Identifier
E	patient	!s	Reference,Patient
E	date	!s	dateTime
E	authority		Reference,Organization
E	recommendation	!*s	ImmunizationRecommendation.recommendation
T	ImmunizationRecommendation.recommendation	nested	BackboneElement
I	imr-1	error	vaccineCode.exists() or targetDisease.exists()	One of vaccineCode or targetDisease SHALL be present
E	vaccineCode	*s	CodeableConcept
E	targetDisease	s	CodeableConcept
E	contraindicatedVaccineCode	*s	CodeableConcept
E	forecastStatus	!sm	CodeableConcept
E	forecastReason	*s	CodeableConcept
E	dateCriterion	*	ImmunizationRecommendation.recommendation.dateCriterion
E	description		string
E	series		string
E	doseNumber[x]	s	positiveInt string
E	seriesDoses[x]		positiveInt string
E	supportingImmunization	*	Reference,Immunization,ImmunizationEvaluation
E	supportingPatientInformation	*	Reference
T	ImmunizationRecommendation.recommendation.dateCriterion	nested	BackboneElement
E	code	!	CodeableConcept
E	value	!	dateTime
T	ImplementationGuide	resource	DomainResource
I	ig-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
I	ig-2	error	definition.resource.fhirVersion.all(%context.fhirVersion contains $this)	If a resource has a fhirVersion, it must be oe of the versions defined for the Implementation Guide
E	url	!s	uri
E	version	s	string
E	name	!s	string
E	title	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	copyright		markdown
E	packageId	!s	id
E	license	s	code	spdx-license
E	fhirVersion	!*s	code	FHIR-version
E	dependsOn	*s	ImplementationGuide.dependsOn
E	global	*s	ImplementationGuide.global
E	definition		ImplementationGuide.definition
E	manifest		ImplementationGuide.manifest
T	ImplementationGuide.dependsOn	nested	BackboneElement
E	uri	!s	canonical,ImplementationGuide
E	packageId	s	id
E	version	s	string
T	ImplementationGuide.global	nested	BackboneElement
E	type	!s	code	resource-types
E	profile	!s	canonical,StructureDefinition
T	ImplementationGuide.definition	nested	BackboneElement
I	ig-1	error	resource.groupingId.all(%context.grouping.id contains $this)	If a resource has a groupingId, it must refer to a grouping defined in the Implementation Guide
E	grouping	*	ImplementationGuide.definition.grouping
E	resource	!*	ImplementationGuide.definition.resource
E	page		ImplementationGuide.definition.page
E	parameter	*	ImplementationGuide.definition.parameter
E	template	*	ImplementationGuide.definition.template
T	ImplementationGuide.definition.grouping	nested	BackboneElement
E	name	!	string
E	description		string
T	ImplementationGuide.definition.resource	nested	BackboneElement
E	reference	!	Reference
E	fhirVersion	*	code	FHIR-version
E	name		string
E	description		string
E	example[x]		boolean canonical,StructureDefinition
E	groupingId		id
T	ImplementationGuide.definition.page	nested	BackboneElement
E	name[x]	!	url Reference,Binary
E	title	!	string
E	generation	!	code	guide-page-generation
E	page	*r	ImplementationGuide.definition.page
T	ImplementationGuide.definition.parameter	nested	BackboneElement
E	code	!	code	guide-parameter-code
E	value	!	string
T	ImplementationGuide.definition.template	nested	BackboneElement
E	code	!	code
E	source	!	string
E	scope		string
T	ImplementationGuide.manifest	nested	BackboneElement
E	rendering	s	url
E	resource	!*s	ImplementationGuide.manifest.resource
E	page	*	ImplementationGuide.manifest.page
E	image	*	string
E	other	*	string
T	ImplementationGuide.manifest.resource	nested	BackboneElement
E	reference	!s	Reference
E	example[x]		boolean canonical,StructureDefinition
E	relativePath		url
T	ImplementationGuide.manifest.page	nested	BackboneElement
E	name	!	string
E	title		string
E	anchor	*	string
T	InsurancePlan	resource	DomainResource
I	ipn-1	error	(identifier.count() + name.count()) > 0	The organization SHALL at least have a name or an idendtifier, and possibly more than one
E	identifier	*s	Identifier
E	status	sm	code	publication-status
E	type	*s	CodeableConcept
E	name	s	string
E	alias	*	string
E	period		Period
E	ownedBy	s	Reference,Organization
E	administeredBy	s	Reference,Organization
E	coverageArea	*s	Reference,Location
E	contact	*	InsurancePlan.contact
E	endpoint	*	Reference,Endpoint
E	network	*	Reference,Organization
E	coverage	*	InsurancePlan.coverage
E	plan	*	InsurancePlan.plan
T	InsurancePlan.contact	nested	BackboneElement
E	purpose		CodeableConcept
E	name		HumanName
E	telecom	*	ContactPoint
E	address		Address
T	InsurancePlan.coverage	nested	BackboneElement
E	type	!	CodeableConcept
E	network	*	Reference,Organization
E	benefit	!*	InsurancePlan.coverage.benefit
T	InsurancePlan.coverage.benefit	nested	BackboneElement
E	type	!	CodeableConcept
E	requirement		string
E	limit	*	InsurancePlan.coverage.benefit.limit
T	InsurancePlan.coverage.benefit.limit	nested	BackboneElement
E	value		Quantity
E	code		CodeableConcept
T	InsurancePlan.plan	nested	BackboneElement
E	identifier	*s	Identifier
E	type		CodeableConcept
E	coverageArea	*s	Reference,Location
E	network	*	Reference,Organization
E	generalCost	*	InsurancePlan.plan.generalCost
E	specificCost	*	InsurancePlan.plan.specificCost
T	InsurancePlan.plan.generalCost	nested	BackboneElement
E	type		CodeableConcept
E	groupSize		positiveInt
E	cost		Money
E	comment		string
T	InsurancePlan.plan.specificCost	nested	BackboneElement
E	category	!	CodeableConcept
E	benefit	*	InsurancePlan.plan.specificCost.benefit
T	InsurancePlan.plan.specificCost.benefit	nested	BackboneElement
E	type	!	CodeableConcept
E	cost	*	InsurancePlan.plan.specificCost.benefit.cost
T	InsurancePlan.plan.specificCost.benefit.cost	nested	BackboneElement
E	type	!	CodeableConcept
E	applicability		CodeableConcept	insuranceplan-applicability
E	qualifiers	*	CodeableConcept
E	value		Quantity
T	Invoice	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	invoice-status
E	cancelledReason		string
E	type	s	CodeableConcept
E	subject	s	Reference,Patient,Group
E	recipient	s	Reference,Organization,Patient,RelatedPerson
E	date	s	dateTime
E	participant	*	Invoice.participant
E	issuer		Reference,Organization
E	account		Reference,Account
E	lineItem	*	Invoice.lineItem
E	totalPriceComponent	*r	Invoice.lineItem.priceComponent
E	totalNet	s	Money
E	totalGross	s	Money
E	paymentTerms		markdown
E	note	*	Annotation
T	Invoice.participant	nested	BackboneElement
E	role		CodeableConcept
E	actor	!	Reference,Practitioner,Organization,Patient,PractitionerRole,Device,RelatedPerson
T	Invoice.lineItem	nested	BackboneElement
E	sequence		positiveInt
E	chargeItem[x]	!	Reference,ChargeItem CodeableConcept
E	priceComponent	*	Invoice.lineItem.priceComponent
T	Invoice.lineItem.priceComponent	nested	BackboneElement
E	type	!	code	invoice-priceComponentType
E	code		CodeableConcept
E	factor		decimal
E	amount		Money
T	Library	resource	DomainResource
I	lib-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	subtitle		string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	type	!s	CodeableConcept
E	subject[x]		CodeableConcept Reference,Group
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	usage		string
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	parameter	*	ParameterDefinition
E	dataRequirement	*	DataRequirement
E	content	*s	Attachment
T	Linkage	resource	DomainResource
I	lnk-1	error	item.count()>1	Must have at least two items
E	active	s	boolean
E	author	s	Reference,Practitioner,PractitionerRole,Organization
E	item	!*s	Linkage.item
T	Linkage.item	nested	BackboneElement
E	type	!s	code	linkage-type
E	resource	!s	Reference
T	List	resource	DomainResource
I	lst-1	error	emptyReason.empty() or entry.empty()	A list can only have an emptyReason if it is empty
I	lst-2	error	mode = 'changes' or entry.deleted.empty()	The deleted flag can only be used if the mode of the list is "changes"
I	lst-3	error	mode = 'working' or entry.date.empty()	An entry date can only be used if the mode of the list is "working"
E	identifier	*	Identifier
E	status	!sm	code	list-status
E	mode	!sm	code	list-mode
E	title	s	string
E	code	s	CodeableConcept
E	subject	s	Reference,Patient,Group,Device,Location
E	encounter		Reference,Encounter
E	date	s	dateTime
E	source	s	Reference,Practitioner,PractitionerRole,Patient,Device
E	orderedBy		CodeableConcept
E	note	*	Annotation
E	entry	*	List.entry
E	emptyReason		CodeableConcept
T	List.entry	nested	BackboneElement
E	flag		CodeableConcept
E	deleted	m	boolean
E	date		dateTime
E	item	!	Reference
T	Location	resource	DomainResource
E	identifier	*s	Identifier
E	status	sm	code	location-status
E	operationalStatus	s	Coding
E	name	s	string
E	alias	*	string
E	description	s	string
E	mode	s	code	location-mode
E	type	*s	CodeableConcept
E	telecom	*	ContactPoint
E	address		Address
E	physicalType	s	CodeableConcept
E	position		Location.position
E	managingOrganization	s	Reference,Organization
E	partOf		Reference,Location
E	hoursOfOperation	*	Location.hoursOfOperation
E	availabilityExceptions		string
E	endpoint	*	Reference,Endpoint
T	Location.position	nested	BackboneElement
E	longitude	!	decimal
E	latitude	!	decimal
E	altitude		decimal
T	Location.hoursOfOperation	nested	BackboneElement
E	daysOfWeek	*	code	days-of-week
E	allDay		boolean
E	openingTime		time
E	closingTime		time
T	MarketingStatus	complex	BackboneElement
E	country	!s	CodeableConcept
E	jurisdiction	s	CodeableConcept
E	status	!s	CodeableConcept
E	dateRange	!s	Period
E	restoreDate	s	dateTime
T	Measure	resource	DomainResource
I	mea-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
I	mea-1	error	group.stratifier.all((code | description | criteria).exists() xor component.exists())	Stratifier SHALL be either a single criteria or a set of criteria components
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	subtitle		string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	subject[x]		CodeableConcept Reference,Group
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	usage		string
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	library	*	canonical,Library
E	disclaimer	s	markdown
E	scoring	s	CodeableConcept
E	compositeScoring	s	CodeableConcept
E	type	*s	CodeableConcept
E	riskAdjustment	s	string
E	rateAggregation	s	string
E	rationale	s	markdown
E	clinicalRecommendationStatement	s	markdown
E	improvementNotation	s	CodeableConcept	measure-improvement-notation
E	definition	*s	markdown
E	guidance	s	markdown
E	group	*	Measure.group
E	supplementalData	*	Measure.supplementalData
T	Measure.group	nested	BackboneElement
E	code		CodeableConcept
E	description		string
E	population	*	Measure.group.population
E	stratifier	*	Measure.group.stratifier
T	Measure.group.population	nested	BackboneElement
E	code		CodeableConcept
E	description		string
E	criteria	!	Expression
T	Measure.group.stratifier	nested	BackboneElement
E	code		CodeableConcept
E	description		string
E	criteria		Expression
E	component	*	Measure.group.stratifier.component
T	Measure.group.stratifier.component	nested	BackboneElement
E	code		CodeableConcept
E	description		string
E	criteria	!	Expression
T	Measure.supplementalData	nested	BackboneElement
E	code		CodeableConcept
E	usage	*	CodeableConcept
E	description		string
E	criteria	!	Expression
T	MeasureReport	resource	DomainResource
I	mrp-1	error	(type != 'data-collection') or group.exists().not()	Measure Reports used for data collection SHALL NOT communicate group and score information
I	mrp-2	error	group.stratifier.stratum.all(value.exists() xor component.exists())	Stratifiers SHALL be either a single criteria or a set of criteria components
E	identifier	*s	Identifier
E	status	!sm	code	measure-report-status
E	type	!s	code	measure-report-type
E	measure	!s	canonical,Measure
E	subject	s	Reference,Patient,Practitioner,PractitionerRole,Location,Device,RelatedPerson,Group
E	date	s	dateTime
E	reporter	s	Reference,Practitioner,PractitionerRole,Location,Organization
E	period	!s	Period
E	improvementNotation	sm	CodeableConcept	measure-improvement-notation
E	group	*	MeasureReport.group
E	evaluatedResource	*	Reference
T	MeasureReport.group	nested	BackboneElement
E	code	s	CodeableConcept
E	population	*	MeasureReport.group.population
E	measureScore	s	Quantity
E	stratifier	*	MeasureReport.group.stratifier
T	MeasureReport.group.population	nested	BackboneElement
E	code	s	CodeableConcept
E	count		integer
E	subjectResults		Reference,List
T	MeasureReport.group.stratifier	nested	BackboneElement
E	code	*	CodeableConcept
E	stratum	*	MeasureReport.group.stratifier.stratum
T	MeasureReport.group.stratifier.stratum	nested	BackboneElement
E	value		CodeableConcept
E	component	*	MeasureReport.group.stratifier.stratum.component
E	population	*	MeasureReport.group.stratifier.stratum.population
E	measureScore		Quantity
T	MeasureReport.group.stratifier.stratum.component	nested	BackboneElement
E	code	!	CodeableConcept
E	value	!	CodeableConcept
T	MeasureReport.group.stratifier.stratum.population	nested	BackboneElement
E	code		CodeableConcept
E	count		integer
E	subjectResults		Reference,List
T	Media	resource	DomainResource
E	identifier	*s	Identifier
E	basedOn	*s	Reference,ServiceRequest,CarePlan
E	partOf	*s	Reference
E	status	!sm	code	event-status
E	type	s	CodeableConcept
E	modality	s	CodeableConcept
E	view	s	CodeableConcept
E	subject	s	Reference,Patient,Practitioner,PractitionerRole,Group,Device,Specimen,Location
E	encounter	s	Reference,Encounter
E	created[x]	s	dateTime Period
E	issued	s	instant
E	operator	s	Reference,Practitioner,PractitionerRole,Organization,CareTeam,Patient,Device,RelatedPerson
E	reasonCode	*s	CodeableConcept
E	bodySite	s	CodeableConcept
E	deviceName	s	string
E	device	s	Reference,Device,DeviceMetric,Device
E	height	s	positiveInt
E	width	s	positiveInt
E	frames	s	positiveInt
E	duration	s	decimal
E	content	!s	Attachment
E	note	*	Annotation
T	Medication	resource	DomainResource
E	identifier	*s	Identifier
E	code	s	CodeableConcept
E	status	sm	code	medication-status
E	manufacturer	s	Reference,Organization
E	form		CodeableConcept
E	amount	s	Ratio
E	ingredient	*	Medication.ingredient
E	batch		Medication.batch
T	Medication.ingredient	nested	BackboneElement
E	item[x]	!	CodeableConcept Reference,Substance,Medication
E	isActive		boolean
E	strength		Ratio
T	Medication.batch	nested	BackboneElement
E	lotNumber		string
E	expirationDate		dateTime
T	MedicationAdministration	resource	DomainResource
E	identifier	*	Identifier
E	instantiates	*s	uri
E	partOf	*s	Reference,MedicationAdministration,Procedure
E	status	!sm	code	medication-admin-status
E	statusReason	*	CodeableConcept
E	category		CodeableConcept
E	medication[x]	!s	CodeableConcept Reference,Medication
E	subject	!s	Reference,Patient,Group
E	context		Reference,Encounter,EpisodeOfCare
E	supportingInformation	*	Reference
E	effective[x]	!s	dateTime Period
E	performer	*s	MedicationAdministration.performer
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation,DiagnosticReport
E	request		Reference,MedicationRequest
E	device	*	Reference,Device
E	note	*	Annotation
E	dosage		MedicationAdministration.dosage
E	eventHistory	*	Reference,Provenance
T	MedicationAdministration.performer	nested	BackboneElement
E	function		CodeableConcept
E	actor	!s	Reference,Practitioner,PractitionerRole,Patient,RelatedPerson,Device
T	MedicationAdministration.dosage	nested	BackboneElement
I	mad-1	error	dose.exists() or rate.exists()	SHALL have at least one of dosage.dose or dosage.rate[x]
E	text		string
E	site		CodeableConcept
E	route		CodeableConcept
E	method		CodeableConcept
E	dose		SimpleQuantity
E	rate[x]		Ratio SimpleQuantity
T	MedicationDispense	resource	DomainResource
I	mdd-1	error	whenHandedOver.empty() or whenPrepared.empty() or whenHandedOver >= whenPrepared	whenHandedOver cannot be before whenPrepared
E	identifier	*	Identifier
E	partOf	*	Reference,Procedure
E	status	!sm	code	medicationdispense-status
E	statusReason[x]		CodeableConcept Reference,DetectedIssue
E	category		CodeableConcept
E	medication[x]	!s	CodeableConcept Reference,Medication
E	subject	s	Reference,Patient,Group
E	context		Reference,Encounter,EpisodeOfCare
E	supportingInformation	*	Reference
E	performer	*	MedicationDispense.performer
E	location		Reference,Location
E	authorizingPrescription	*	Reference,MedicationRequest
E	type		CodeableConcept
E	quantity		SimpleQuantity
E	daysSupply		SimpleQuantity
E	whenPrepared	s	dateTime
E	whenHandedOver		dateTime
E	destination		Reference,Location
E	receiver	*	Reference,Patient,Practitioner
E	note	*	Annotation
E	dosageInstruction	*	Dosage
E	substitution		MedicationDispense.substitution
E	detectedIssue	*	Reference,DetectedIssue
E	eventHistory	*	Reference,Provenance
T	MedicationDispense.performer	nested	BackboneElement
E	function		CodeableConcept
E	actor	!	Reference,Practitioner,PractitionerRole,Organization,Patient,Device,RelatedPerson
T	MedicationDispense.substitution	nested	BackboneElement
E	wasSubstituted	!	boolean
E	type		CodeableConcept
E	reason	*	CodeableConcept
E	responsibleParty	*	Reference,Practitioner,PractitionerRole
T	MedicationKnowledge	resource	DomainResource
E	code	s	CodeableConcept
E	status	sm	code	medicationknowledge-status
E	manufacturer	s	Reference,Organization
E	doseForm		CodeableConcept
E	amount	s	SimpleQuantity
E	synonym	*s	string
E	relatedMedicationKnowledge	*	MedicationKnowledge.relatedMedicationKnowledge
E	associatedMedication	*	Reference,Medication
E	productType	*	CodeableConcept
E	monograph	*	MedicationKnowledge.monograph
E	ingredient	*	MedicationKnowledge.ingredient
E	preparationInstruction		markdown
E	intendedRoute	*	CodeableConcept
E	cost	*	MedicationKnowledge.cost
E	monitoringProgram	*	MedicationKnowledge.monitoringProgram
E	administrationGuidelines	*	MedicationKnowledge.administrationGuidelines
E	medicineClassification	*	MedicationKnowledge.medicineClassification
E	packaging		MedicationKnowledge.packaging
E	drugCharacteristic	*	MedicationKnowledge.drugCharacteristic
E	contraindication	*	Reference,DetectedIssue
E	regulatory	*	MedicationKnowledge.regulatory
E	kinetics	*	MedicationKnowledge.kinetics
T	MedicationKnowledge.relatedMedicationKnowledge	nested	BackboneElement
E	type	!	CodeableConcept
E	reference	!*	Reference,MedicationKnowledge
T	MedicationKnowledge.monograph	nested	BackboneElement
E	type		CodeableConcept
E	source		Reference,DocumentReference,Media
T	MedicationKnowledge.ingredient	nested	BackboneElement
E	item[x]	!	CodeableConcept Reference,Substance
E	isActive		boolean
E	strength		Ratio
T	MedicationKnowledge.cost	nested	BackboneElement
E	type	!	CodeableConcept
E	source		string
E	cost	!	Money
T	MedicationKnowledge.monitoringProgram	nested	BackboneElement
E	type		CodeableConcept
E	name		string
T	MedicationKnowledge.administrationGuidelines	nested	BackboneElement
E	dosage	*	MedicationKnowledge.administrationGuidelines.dosage
E	indication[x]		CodeableConcept Reference,ObservationDefinition
E	patientCharacteristics	*	MedicationKnowledge.administrationGuidelines.patientCharacteristics
T	MedicationKnowledge.administrationGuidelines.dosage	nested	BackboneElement
E	type	!	CodeableConcept
E	dosage	!*	Dosage
T	MedicationKnowledge.administrationGuidelines.patientCharacteristics	nested	BackboneElement
E	characteristic[x]	!	CodeableConcept SimpleQuantity
E	value	*	string
T	MedicationKnowledge.medicineClassification	nested	BackboneElement
E	type	!	CodeableConcept
E	classification	*	CodeableConcept
T	MedicationKnowledge.packaging	nested	BackboneElement
E	type		CodeableConcept
E	quantity		SimpleQuantity
T	MedicationKnowledge.drugCharacteristic	nested	BackboneElement
E	type		CodeableConcept
E	value[x]		CodeableConcept string SimpleQuantity base64Binary
T	MedicationKnowledge.regulatory	nested	BackboneElement
E	regulatoryAuthority	!	Reference,Organization
E	substitution	*	MedicationKnowledge.regulatory.substitution
E	schedule	*	MedicationKnowledge.regulatory.schedule
E	maxDispense		MedicationKnowledge.regulatory.maxDispense
T	MedicationKnowledge.regulatory.substitution	nested	BackboneElement
E	type	!	CodeableConcept
E	allowed	!	boolean
T	MedicationKnowledge.regulatory.schedule	nested	BackboneElement
E	schedule	!	CodeableConcept
T	MedicationKnowledge.regulatory.maxDispense	nested	BackboneElement
E	quantity	!	SimpleQuantity
E	period		Duration
T	MedicationKnowledge.kinetics	nested	BackboneElement
E	areaUnderCurve	*	SimpleQuantity
E	lethalDose50	*	SimpleQuantity
E	halfLifePeriod		Duration
T	MedicationRequest	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	medicationrequest-status
E	statusReason		CodeableConcept
E	intent	!sm	code	medicationrequest-intent
E	category	*	CodeableConcept
E	priority	s	code	request-priority
E	doNotPerform	sm	boolean
E	reported[x]	s	boolean Reference,Patient,Practitioner,PractitionerRole,RelatedPerson,Organization
E	medication[x]	!s	CodeableConcept Reference,Medication
E	subject	!s	Reference,Patient,Group
E	encounter		Reference,Encounter
E	supportingInformation	*	Reference
E	authoredOn	s	dateTime
E	requester	s	Reference,Practitioner,PractitionerRole,Organization,Patient,RelatedPerson,Device
E	performer		Reference,Practitioner,PractitionerRole,Organization,Patient,Device,RelatedPerson,CareTeam
E	performerType	s	CodeableConcept
E	recorder		Reference,Practitioner,PractitionerRole
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation
E	instantiatesCanonical	*s	canonical
E	instantiatesUri	*s	uri
E	basedOn	*s	Reference,CarePlan,MedicationRequest,ServiceRequest,ImmunizationRecommendation
E	groupIdentifier	s	Identifier
E	courseOfTherapyType		CodeableConcept
E	insurance	*	Reference,Coverage,ClaimResponse
E	note	*	Annotation
E	dosageInstruction	*	Dosage
E	dispenseRequest		MedicationRequest.dispenseRequest
E	substitution		MedicationRequest.substitution
E	priorPrescription		Reference,MedicationRequest
E	detectedIssue	*	Reference,DetectedIssue
E	eventHistory	*	Reference,Provenance
T	MedicationRequest.dispenseRequest	nested	BackboneElement
E	initialFill		MedicationRequest.dispenseRequest.initialFill
E	dispenseInterval		Duration
E	validityPeriod		Period
E	numberOfRepeatsAllowed		unsignedInt
E	quantity		SimpleQuantity
E	expectedSupplyDuration		Duration
E	performer		Reference,Organization
T	MedicationRequest.dispenseRequest.initialFill	nested	BackboneElement
E	quantity		SimpleQuantity
E	duration		Duration
T	MedicationRequest.substitution	nested	BackboneElement
E	allowed[x]	!	boolean CodeableConcept
E	reason		CodeableConcept
T	MedicationStatement	resource	DomainResource
E	identifier	*s	Identifier
E	basedOn	*s	Reference,MedicationRequest,CarePlan,ServiceRequest
E	partOf	*s	Reference,MedicationAdministration,MedicationDispense,MedicationStatement,Procedure,Observation
E	status	!sm	code	medication-statement-status
E	statusReason	*	CodeableConcept
E	category	s	CodeableConcept
E	medication[x]	!s	CodeableConcept Reference,Medication
E	subject	!s	Reference,Patient,Group
E	context	s	Reference,Encounter,EpisodeOfCare
E	effective[x]	s	dateTime Period
E	dateAsserted	s	dateTime
E	informationSource		Reference,Patient,Practitioner,PractitionerRole,RelatedPerson,Organization
E	derivedFrom	*	Reference
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation,DiagnosticReport
E	note	*	Annotation
E	dosage	*	Dosage
T	MedicinalProduct	resource	DomainResource
E	identifier	*s	Identifier
E	type	s	CodeableConcept
E	domain	s	Coding
E	combinedPharmaceuticalDoseForm	s	CodeableConcept
E	legalStatusOfSupply	s	CodeableConcept
E	additionalMonitoringIndicator	s	CodeableConcept
E	specialMeasures	*s	string
E	paediatricUseIndicator	s	CodeableConcept
E	productClassification	*s	CodeableConcept
E	marketingStatus	*s	MarketingStatus
E	pharmaceuticalProduct	*s	Reference,MedicinalProductPharmaceutical
E	packagedMedicinalProduct	*s	Reference,MedicinalProductPackaged
E	attachedDocument	*s	Reference,DocumentReference
E	masterFile	*s	Reference,DocumentReference
E	contact	*s	Reference,Organization,PractitionerRole
E	clinicalTrial	*s	Reference,ResearchStudy
E	name	!*s	MedicinalProduct.name
E	crossReference	*s	Identifier
E	manufacturingBusinessOperation	*s	MedicinalProduct.manufacturingBusinessOperation
E	specialDesignation	*s	MedicinalProduct.specialDesignation
T	MedicinalProduct.name	nested	BackboneElement
E	productName	!s	string
E	namePart	*s	MedicinalProduct.name.namePart
E	countryLanguage	*s	MedicinalProduct.name.countryLanguage
T	MedicinalProduct.name.namePart	nested	BackboneElement
E	part	!s	string
E	type	!s	Coding
T	MedicinalProduct.name.countryLanguage	nested	BackboneElement
E	country	!s	CodeableConcept
E	jurisdiction	s	CodeableConcept
E	language	!s	CodeableConcept
T	MedicinalProduct.manufacturingBusinessOperation	nested	BackboneElement
E	operationType	s	CodeableConcept
E	authorisationReferenceNumber	s	Identifier
E	effectiveDate	s	dateTime
E	confidentialityIndicator	s	CodeableConcept
E	manufacturer	*s	Reference,Organization
E	regulator	s	Reference,Organization
T	MedicinalProduct.specialDesignation	nested	BackboneElement
E	identifier	*s	Identifier
E	type	s	CodeableConcept
E	intendedUse	s	CodeableConcept
E	indication[x]	s	CodeableConcept Reference,MedicinalProductIndication
E	status	s	CodeableConcept
E	date	s	dateTime
E	species	s	CodeableConcept
T	MedicinalProductAuthorization	resource	DomainResource
E	identifier	*s	Identifier
E	subject	s	Reference,MedicinalProduct,MedicinalProductPackaged
E	country	*s	CodeableConcept
E	jurisdiction	*s	CodeableConcept
E	status	s	CodeableConcept
E	statusDate	s	dateTime
E	restoreDate	s	dateTime
E	validityPeriod	s	Period
E	dataExclusivityPeriod	s	Period
E	dateOfFirstAuthorization	s	dateTime
E	internationalBirthDate	s	dateTime
E	legalBasis	s	CodeableConcept
E	jurisdictionalAuthorization	*s	MedicinalProductAuthorization.jurisdictionalAuthorization
E	holder	s	Reference,Organization
E	regulator	s	Reference,Organization
E	procedure	s	MedicinalProductAuthorization.procedure
T	MedicinalProductAuthorization.jurisdictionalAuthorization	nested	BackboneElement
E	identifier	*s	Identifier
E	country	s	CodeableConcept
E	jurisdiction	*s	CodeableConcept
E	legalStatusOfSupply	s	CodeableConcept
E	validityPeriod	s	Period
T	MedicinalProductAuthorization.procedure	nested	BackboneElement
E	identifier	s	Identifier
E	type	!s	CodeableConcept
E	date[x]	s	Period dateTime
E	application	*sr	MedicinalProductAuthorization.procedure
T	MedicinalProductContraindication	resource	DomainResource
E	subject	*s	Reference,MedicinalProduct,Medication
E	disease	s	CodeableConcept
E	diseaseStatus	s	CodeableConcept
E	comorbidity	*s	CodeableConcept
E	therapeuticIndication	*s	Reference,MedicinalProductIndication
E	otherTherapy	*s	MedicinalProductContraindication.otherTherapy
E	population	*s	Population
T	MedicinalProductContraindication.otherTherapy	nested	BackboneElement
E	therapyRelationshipType	!s	CodeableConcept
E	medication[x]	!s	CodeableConcept Reference,MedicinalProduct,Medication,Substance,SubstanceSpecification
T	MedicinalProductIndication	resource	DomainResource
E	subject	*s	Reference,MedicinalProduct,Medication
E	diseaseSymptomProcedure	s	CodeableConcept
E	diseaseStatus	s	CodeableConcept
E	comorbidity	*s	CodeableConcept
E	intendedEffect	s	CodeableConcept
E	duration	s	Quantity
E	otherTherapy	*s	MedicinalProductIndication.otherTherapy
E	undesirableEffect	*s	Reference,MedicinalProductUndesirableEffect
E	population	*s	Population
T	MedicinalProductIndication.otherTherapy	nested	BackboneElement
E	therapyRelationshipType	!s	CodeableConcept
E	medication[x]	!s	CodeableConcept Reference,MedicinalProduct,Medication,Substance,SubstanceSpecification
T	MedicinalProductIngredient	resource	DomainResource
E	identifier	s	Identifier
E	role	!s	CodeableConcept
E	allergenicIndicator	s	boolean
E	manufacturer	*s	Reference,Organization
E	specifiedSubstance	*s	MedicinalProductIngredient.specifiedSubstance
E	substance	s	MedicinalProductIngredient.substance
T	MedicinalProductIngredient.specifiedSubstance	nested	BackboneElement
E	code	!s	CodeableConcept
E	group	!s	CodeableConcept
E	confidentiality	s	CodeableConcept
E	strength	*s	MedicinalProductIngredient.specifiedSubstance.strength
T	MedicinalProductIngredient.specifiedSubstance.strength	nested	BackboneElement
E	presentation	!s	Ratio
E	presentationLowLimit	sm	Ratio
E	concentration	s	Ratio
E	concentrationLowLimit	sm	Ratio
E	measurementPoint	s	string
E	country	*s	CodeableConcept
E	referenceStrength	*s	MedicinalProductIngredient.specifiedSubstance.strength.referenceStrength
T	MedicinalProductIngredient.specifiedSubstance.strength.referenceStrength	nested	BackboneElement
E	substance	s	CodeableConcept
E	strength	!s	Ratio
E	strengthLowLimit	s	Ratio
E	measurementPoint	s	string
E	country	*s	CodeableConcept
T	MedicinalProductIngredient.substance	nested	BackboneElement
E	code	!s	CodeableConcept
E	strength	*sr	MedicinalProductIngredient.specifiedSubstance.strength
T	MedicinalProductInteraction	resource	DomainResource
E	subject	*s	Reference,MedicinalProduct,Medication,Substance
E	description	s	string
E	interactant	*s	MedicinalProductInteraction.interactant
E	type	s	CodeableConcept
E	effect	s	CodeableConcept
E	incidence	s	CodeableConcept
E	management	s	CodeableConcept
T	MedicinalProductInteraction.interactant	nested	BackboneElement
E	item[x]	!s	Reference,MedicinalProduct,Medication,Substance,ObservationDefinition CodeableConcept
T	MedicinalProductManufactured	resource	DomainResource
E	manufacturedDoseForm	!s	CodeableConcept
E	unitOfPresentation	s	CodeableConcept
E	quantity	!s	Quantity
E	manufacturer	*s	Reference,Organization
E	ingredient	*s	Reference,MedicinalProductIngredient
E	physicalCharacteristics	s	ProdCharacteristic
E	otherCharacteristics	*s	CodeableConcept
T	MedicinalProductPackaged	resource	DomainResource
E	identifier	*s	Identifier
E	subject	*s	Reference,MedicinalProduct
E	description	s	string
E	legalStatusOfSupply	s	CodeableConcept
E	marketingStatus	*s	MarketingStatus
E	marketingAuthorization	s	Reference,MedicinalProductAuthorization
E	manufacturer	*s	Reference,Organization
E	batchIdentifier	*s	MedicinalProductPackaged.batchIdentifier
E	packageItem	!*s	MedicinalProductPackaged.packageItem
T	MedicinalProductPackaged.batchIdentifier	nested	BackboneElement
E	outerPackaging	!s	Identifier
E	immediatePackaging	s	Identifier
T	MedicinalProductPackaged.packageItem	nested	BackboneElement
E	identifier	*s	Identifier
E	type	!s	CodeableConcept
E	quantity	!s	Quantity
E	material	*s	CodeableConcept
E	alternateMaterial	*s	CodeableConcept
E	device	*s	Reference,DeviceDefinition
E	manufacturedItem	*s	Reference,MedicinalProductManufactured
E	packageItem	*sr	MedicinalProductPackaged.packageItem
E	physicalCharacteristics	s	ProdCharacteristic
E	otherCharacteristics	*s	CodeableConcept
E	shelfLifeStorage	*s	ProductShelfLife
E	manufacturer	*s	Reference,Organization
T	MedicinalProductPharmaceutical	resource	DomainResource
E	identifier	*s	Identifier
E	administrableDoseForm	!s	CodeableConcept
E	unitOfPresentation	s	CodeableConcept
E	ingredient	*s	Reference,MedicinalProductIngredient
E	device	*s	Reference,DeviceDefinition
E	characteristics	*s	MedicinalProductPharmaceutical.characteristics
E	routeOfAdministration	!*s	MedicinalProductPharmaceutical.routeOfAdministration
T	MedicinalProductPharmaceutical.characteristics	nested	BackboneElement
E	code	!s	CodeableConcept
E	status	s	CodeableConcept
T	MedicinalProductPharmaceutical.routeOfAdministration	nested	BackboneElement
E	code	!s	CodeableConcept
E	firstDose	s	Quantity
E	maxSingleDose	s	Quantity
E	maxDosePerDay	s	Quantity
E	maxDosePerTreatmentPeriod	s	Ratio
E	maxTreatmentPeriod	s	Duration
E	targetSpecies	*s	MedicinalProductPharmaceutical.routeOfAdministration.targetSpecies
T	MedicinalProductPharmaceutical.routeOfAdministration.targetSpecies	nested	BackboneElement
E	code	!s	CodeableConcept
E	withdrawalPeriod	*s	MedicinalProductPharmaceutical.routeOfAdministration.targetSpecies.withdrawalPeriod
T	MedicinalProductPharmaceutical.routeOfAdministration.targetSpecies.withdrawalPeriod	nested	BackboneElement
E	tissue	!s	CodeableConcept
E	value	!s	Quantity
E	supportingInformation	s	string
T	MedicinalProductUndesirableEffect	resource	DomainResource
E	subject	*s	Reference,MedicinalProduct,Medication
E	symptomConditionEffect	s	CodeableConcept
E	classification	s	CodeableConcept
E	frequencyOfOccurrence	s	CodeableConcept
E	population	*s	Population
T	MessageDefinition	resource	DomainResource
I	msd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	replaces	*s	canonical,MessageDefinition
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	!s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose	s	markdown
E	copyright		markdown
E	base	s	canonical,MessageDefinition
E	parent	*s	canonical,ActivityDefinition,PlanDefinition
E	event[x]	!s	Coding uri
E	category	s	code	message-significance-category
E	focus	*s	MessageDefinition.focus
E	responseRequired		code	messageheader-response-request
E	allowedResponse	*	MessageDefinition.allowedResponse
E	graph	*	canonical,GraphDefinition
T	MessageDefinition.focus	nested	BackboneElement
I	md-1	error	max='*' or (max.toInteger() > 0)	Max must be postive int or *
E	code	!s	code	resource-types
E	profile		canonical,StructureDefinition
E	min	!s	unsignedInt
E	max		string
T	MessageDefinition.allowedResponse	nested	BackboneElement
E	message	!	canonical,MessageDefinition
E	situation		markdown
T	MessageHeader	resource	DomainResource
E	event[x]	!s	Coding uri
E	destination	*s	MessageHeader.destination
E	sender	s	Reference,Practitioner,PractitionerRole,Organization
E	enterer	s	Reference,Practitioner,PractitionerRole
E	author	s	Reference,Practitioner,PractitionerRole
E	source	!s	MessageHeader.source
E	responsible	s	Reference,Practitioner,PractitionerRole,Organization
E	reason	s	CodeableConcept
E	response	s	MessageHeader.response
E	focus	*s	Reference
E	definition	s	canonical,MessageDefinition
T	MessageHeader.destination	nested	BackboneElement
E	name	s	string
E	target	s	Reference,Device
E	endpoint	!s	url
E	receiver	s	Reference,Practitioner,PractitionerRole,Organization
T	MessageHeader.source	nested	BackboneElement
E	name	s	string
E	software	s	string
E	version	s	string
E	contact	s	ContactPoint
E	endpoint	!s	url
T	MessageHeader.response	nested	BackboneElement
E	identifier	!s	id
E	code	!s	code	response-code
E	details	s	Reference,OperationOutcome
T	MolecularSequence	resource	DomainResource
I	msq-3	error	coordinateSystem = 1 or coordinateSystem = 0	Only 0 and 1 are valid for coordinateSystem
E	identifier	*s	Identifier
E	type	s	code	sequence-type
E	coordinateSystem	!s	integer
E	patient	s	Reference,Patient
E	specimen	s	Reference,Specimen
E	device	s	Reference,Device
E	performer	s	Reference,Organization
E	quantity	s	Quantity
E	referenceSeq	s	MolecularSequence.referenceSeq
E	variant	*s	MolecularSequence.variant
E	observedSeq	s	string
E	quality	*s	MolecularSequence.quality
E	readCoverage	s	integer
E	repository	*s	MolecularSequence.repository
E	pointer	*s	Reference,MolecularSequence
E	structureVariant	*s	MolecularSequence.structureVariant
T	MolecularSequence.referenceSeq	nested	BackboneElement
I	msq-5	error	(chromosome.empty() and genomeBuild.empty()) or (chromosome.exists() and genomeBuild.exists())	GenomeBuild and chromosome must be both contained if either one of them is contained
I	msq-6	error	(genomeBuild.count()+referenceSeqId.count()+ referenceSeqPointer.count()+ referenceSeqString.count()) = 1	Have and only have one of the following elements in referenceSeq : 1. genomeBuild ; 2 referenceSeqId; 3. referenceSeqPointer;  4. referenceSeqString;
E	chromosome	s	CodeableConcept
E	genomeBuild	s	string
E	orientation	s	code	orientation-type
E	referenceSeqId	s	CodeableConcept
E	referenceSeqPointer	s	Reference,MolecularSequence
E	referenceSeqString	s	string
E	strand	s	code	strand-type
E	windowStart	s	integer
E	windowEnd	s	integer
T	MolecularSequence.variant	nested	BackboneElement
E	start	s	integer
E	end	s	integer
E	observedAllele	s	string
E	referenceAllele	s	string
E	cigar	s	string
E	variantPointer	s	Reference,Observation
T	MolecularSequence.quality	nested	BackboneElement
E	type	!s	code	quality-type
E	standardSequence	s	CodeableConcept
E	start	s	integer
E	end	s	integer
E	score	s	Quantity
E	method	s	CodeableConcept
E	truthTP	s	decimal
E	queryTP	s	decimal
E	truthFN	s	decimal
E	queryFP	s	decimal
E	gtFP	s	decimal
E	precision	s	decimal
E	recall	s	decimal
E	fScore	s	decimal
E	roc	s	MolecularSequence.quality.roc
T	MolecularSequence.quality.roc	nested	BackboneElement
E	score	*s	integer
E	numTP	*s	integer
E	numFP	*s	integer
E	numFN	*s	integer
E	precision	*s	decimal
E	sensitivity	*s	decimal
E	fMeasure	*s	decimal
T	MolecularSequence.repository	nested	BackboneElement
E	type	!s	code	repository-type
E	url	s	uri
E	name	s	string
E	datasetId	s	string
E	variantsetId	s	string
E	readsetId	s	string
T	MolecularSequence.structureVariant	nested	BackboneElement
E	variantType	s	CodeableConcept	LL379-9
E	exact	s	boolean
E	length	s	integer
E	outer	s	MolecularSequence.structureVariant.outer
E	inner	s	MolecularSequence.structureVariant.inner
T	MolecularSequence.structureVariant.outer	nested	BackboneElement
E	start	s	integer
E	end	s	integer
T	MolecularSequence.structureVariant.inner	nested	BackboneElement
E	start	s	integer
E	end	s	integer
T	NamingSystem	resource	DomainResource
I	nsd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
I	nsd-1	error	kind != 'root' or uniqueId.all(type != 'uuid')	Root systems cannot have uuid identifiers
I	nsd-2	error	uniqueId.where(preferred = true).select(type).isDistinct()	Can't have more than one preferred identifier for a type
E	name	!s	string
E	status	!sm	code	publication-status
E	kind	!s	code	namingsystem-type
E	date	!s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	responsible		string
E	type		CodeableConcept
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	usage		string
E	uniqueId	!*s	NamingSystem.uniqueId
T	NamingSystem.uniqueId	nested	BackboneElement
E	type	!s	code	namingsystem-identifier-type
E	value	!s	string
E	preferred		boolean
E	comment		string
E	period		Period
T	NutritionOrder	resource	DomainResource
I	nor-1	warning	oralDiet.exists() or supplement.exists() or enteralFormula.exists()	Nutrition Order SHALL contain either Oral Diet , Supplement, or Enteral Formula class
E	identifier	*	Identifier
E	instantiatesCanonical	*s	canonical,ActivityDefinition,PlanDefinition
E	instantiatesUri	*s	uri
E	instantiates	*	uri
E	status	!sm	code	request-status
E	intent	!sm	code	request-intent
E	patient	!s	Reference,Patient
E	encounter		Reference,Encounter
E	dateTime	!s	dateTime
E	orderer	s	Reference,Practitioner,PractitionerRole
E	allergyIntolerance	*	Reference,AllergyIntolerance
E	foodPreferenceModifier	*	CodeableConcept
E	excludeFoodModifier	*	CodeableConcept
E	oralDiet		NutritionOrder.oralDiet
E	supplement	*	NutritionOrder.supplement
E	enteralFormula		NutritionOrder.enteralFormula
E	note	*	Annotation
T	NutritionOrder.oralDiet	nested	BackboneElement
E	type	*s	CodeableConcept
E	schedule	*	Timing
E	nutrient	*	NutritionOrder.oralDiet.nutrient
E	texture	*	NutritionOrder.oralDiet.texture
E	fluidConsistencyType	*	CodeableConcept
E	instruction	s	string
T	NutritionOrder.oralDiet.nutrient	nested	BackboneElement
E	modifier		CodeableConcept
E	amount		SimpleQuantity
T	NutritionOrder.oralDiet.texture	nested	BackboneElement
E	modifier		CodeableConcept
E	foodType		CodeableConcept
T	NutritionOrder.supplement	nested	BackboneElement
E	type	s	CodeableConcept
E	productName		string
E	schedule	*	Timing
E	quantity		SimpleQuantity
E	instruction	s	string
T	NutritionOrder.enteralFormula	nested	BackboneElement
E	baseFormulaType	s	CodeableConcept
E	baseFormulaProductName		string
E	additiveType		CodeableConcept
E	additiveProductName		string
E	caloricDensity		SimpleQuantity
E	routeofAdministration		CodeableConcept
E	administration	*	NutritionOrder.enteralFormula.administration
E	maxVolumeToDeliver		SimpleQuantity
E	administrationInstruction	s	string
T	NutritionOrder.enteralFormula.administration	nested	BackboneElement
E	schedule		Timing
E	quantity		SimpleQuantity
E	rate[x]		SimpleQuantity Ratio
T	Observation	resource	DomainResource
I	obs-6	error	dataAbsentReason.empty() or value.empty()	dataAbsentReason SHALL only be present if Observation.value[x] is not present
I	obs-7	error	value.empty() or component.code.where(coding.intersect(%resource.code.coding).exists()).empty()	If Observation.code is the same as an Observation.component.code then the value element associated with the code SHALL NOT be present
E	identifier	*s	Identifier
E	basedOn	*s	Reference,CarePlan,DeviceRequest,ImmunizationRecommendation,MedicationRequest,NutritionOrder,ServiceRequest
E	partOf	*s	Reference,MedicationAdministration,MedicationDispense,MedicationStatement,Procedure,Immunization,ImagingStudy
E	status	!sm	code	observation-status
E	category	*	CodeableConcept
E	code	!s	CodeableConcept
E	subject	s	Reference,Patient,Group,Device,Location
E	focus	*s	Reference
E	encounter	s	Reference,Encounter
E	effective[x]	s	dateTime Period Timing instant
E	issued	s	instant
E	performer	*s	Reference,Practitioner,PractitionerRole,Organization,CareTeam,Patient,RelatedPerson
E	value[x]	s	Quantity CodeableConcept string boolean integer Range Ratio SampledData time dateTime Period
E	dataAbsentReason		CodeableConcept
E	interpretation	*	CodeableConcept
E	note	*	Annotation
E	bodySite		CodeableConcept
E	method		CodeableConcept
E	specimen		Reference,Specimen
E	device		Reference,Device,DeviceMetric
E	referenceRange	*	Observation.referenceRange
E	hasMember	*s	Reference,Observation,QuestionnaireResponse,MolecularSequence
E	derivedFrom	*s	Reference,DocumentReference,ImagingStudy,Media,QuestionnaireResponse,Observation,MolecularSequence
E	component	*s	Observation.component
T	Observation.referenceRange	nested	BackboneElement
I	obs-3	error	low.exists() or high.exists() or text.exists()	Must have at least a low or a high or text
E	low		SimpleQuantity
E	high		SimpleQuantity
E	type		CodeableConcept
E	appliesTo	*	CodeableConcept
E	age		Range
E	text		string
T	Observation.component	nested	BackboneElement
E	code	!s	CodeableConcept
E	value[x]	s	Quantity CodeableConcept string boolean integer Range Ratio SampledData time dateTime Period
E	dataAbsentReason		CodeableConcept
E	interpretation	*	CodeableConcept
E	referenceRange	*r	Observation.referenceRange
T	ObservationDefinition	resource	DomainResource
E	category	*s	CodeableConcept
E	code	!s	CodeableConcept
E	identifier	*s	Identifier
E	permittedDataType	*	code	permitted-data-type
E	multipleResultsAllowed		boolean
E	method		CodeableConcept
E	preferredReportName		string
E	quantitativeDetails		ObservationDefinition.quantitativeDetails
E	qualifiedInterval	*	ObservationDefinition.qualifiedInterval
E	validCodedValueSet		Reference,ValueSet
E	normalCodedValueSet		Reference,ValueSet
E	abnormalCodedValueSet		Reference,ValueSet
E	criticalCodedValueSet		Reference,ValueSet
T	ObservationDefinition.quantitativeDetails	nested	BackboneElement
E	customaryUnit		CodeableConcept
E	unit		CodeableConcept
E	conversionFactor		decimal
E	decimalPrecision		integer
T	ObservationDefinition.qualifiedInterval	nested	BackboneElement
E	category		code	observation-range-category
E	range		Range
E	context		CodeableConcept
E	appliesTo	*	CodeableConcept
E	gender		code	administrative-gender
E	age		Range
E	gestationalAge		Range
E	condition		string
T	OperationDefinition	resource	DomainResource
I	opd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	version	s	string
E	name	!s	string
E	title	s	string
E	status	!sm	code	publication-status
E	kind	!s	code	operation-kind
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	affectsState	s	boolean
E	code	!s	code
E	comment		markdown
E	base	s	canonical,OperationDefinition
E	resource	*s	code	resource-types
E	system	!s	boolean
E	type	!s	boolean
E	instance	!s	boolean
E	inputProfile		canonical,StructureDefinition
E	outputProfile		canonical,StructureDefinition
E	parameter	*	OperationDefinition.parameter
E	overload	*	OperationDefinition.overload
T	OperationDefinition.parameter	nested	BackboneElement
I	opd-1	error	type.exists() or part.exists()	Either a type must be provided, or parts
I	opd-2	error	searchType.exists() implies type = 'string'	A search type can only be specified for parameters of type string
I	opd-3	error	targetProfile.exists() implies (type = 'Reference' or type = 'canonical')	A targetProfile can only be specified for parameters of type Reference or Canonical
E	name	!	code
E	use	!	code	operation-parameter-use
E	min	!	integer
E	max	!	string
E	documentation		string
E	type		code	all-types
E	targetProfile	*	canonical,StructureDefinition
E	searchType		code	search-param-type
E	binding		OperationDefinition.parameter.binding
E	referencedFrom	*	OperationDefinition.parameter.referencedFrom
E	part	*r	OperationDefinition.parameter
T	OperationDefinition.parameter.binding	nested	BackboneElement
E	strength	!	code	binding-strength
E	valueSet	!	canonical,ValueSet
T	OperationDefinition.parameter.referencedFrom	nested	BackboneElement
E	source	!	string
E	sourceId		string
T	OperationDefinition.overload	nested	BackboneElement
E	parameterName	*	string
E	comment		string
T	OperationOutcome	resource	DomainResource
E	issue	!*s	OperationOutcome.issue
T	OperationOutcome.issue	nested	BackboneElement
E	severity	!s	code	issue-severity
E	code	!s	code	issue-type
E	details	s	CodeableConcept
E	diagnostics	s	string
E	location	*s	string
E	expression	*s	string
T	Organization	resource	DomainResource
I	org-1	error	(identifier.count() + name.count()) > 0	The organization SHALL at least have a name or an identifier, and possibly more than one
E	identifier	*s	Identifier
E	active	sm	boolean
E	type	*s	CodeableConcept
E	name	s	string
E	alias	*	string
E	telecom	*	ContactPoint
J	org-3	error	where(use = 'home').empty()	The telecom of an organization can never be of use 'home'
E	address	*	Address
J	org-2	error	where(use = 'home').empty()	An address of an organization can never be of use 'home'
E	partOf	s	Reference,Organization
E	contact	*	Organization.contact
E	endpoint	*	Reference,Endpoint
T	Organization.contact	nested	BackboneElement
E	purpose		CodeableConcept
E	name		HumanName
E	telecom	*	ContactPoint
E	address		Address
T	OrganizationAffiliation	resource	DomainResource
E	identifier	*s	Identifier
E	active	s	boolean
E	period	s	Period
E	organization	s	Reference,Organization
E	participatingOrganization	s	Reference,Organization
E	network	*s	Reference,Organization
E	code	*s	CodeableConcept
E	specialty	*s	CodeableConcept
E	location	*s	Reference,Location
E	healthcareService	*	Reference,HealthcareService
E	telecom	*s	ContactPoint
E	endpoint	*	Reference,Endpoint
T	Patient	resource	DomainResource
E	identifier	*s	Identifier
E	active	sm	boolean
E	name	*s	HumanName
E	telecom	*s	ContactPoint
E	gender	s	code	administrative-gender
E	birthDate	s	date
E	deceased[x]	sm	boolean dateTime
E	address	*s	Address
E	maritalStatus		CodeableConcept
E	multipleBirth[x]		boolean integer
E	photo	*	Attachment
E	contact	*	Patient.contact
E	communication	*	Patient.communication
E	generalPractitioner	*	Reference,Organization,Practitioner,PractitionerRole
E	managingOrganization	s	Reference,Organization
E	link	*sm	Patient.link
T	Patient.contact	nested	BackboneElement
I	pat-1	error	name.exists() or telecom.exists() or address.exists() or organization.exists()	SHALL at least contain a contact's details or a reference to an organization
E	relationship	*	CodeableConcept
E	name		HumanName
E	telecom	*	ContactPoint
E	address		Address
E	gender		code	administrative-gender
E	organization		Reference,Organization
E	period		Period
T	Patient.communication	nested	BackboneElement
E	language	!	CodeableConcept
E	preferred		boolean
T	Patient.link	nested	BackboneElement
E	other	!s	Reference,Patient,RelatedPerson
E	type	!s	code	link-type
T	PaymentNotice	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	fm-status
E	request		Reference
E	response		Reference
E	created	!s	dateTime
E	provider		Reference,Practitioner,PractitionerRole,Organization
E	payment	!s	Reference,PaymentReconciliation
E	paymentDate		date
E	payee		Reference,Practitioner,PractitionerRole,Organization
E	recipient	!s	Reference,Organization
E	amount	!s	Money
E	paymentStatus		CodeableConcept
T	PaymentReconciliation	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	fm-status
E	period	s	Period
E	created	!s	dateTime
E	paymentIssuer	s	Reference,Organization
E	request		Reference,Task
E	requestor		Reference,Practitioner,PractitionerRole,Organization
E	outcome		code	remittance-outcome
E	disposition		string
E	paymentDate	!s	date
E	paymentAmount	!s	Money
E	paymentIdentifier		Identifier
E	detail	*	PaymentReconciliation.detail
E	formCode		CodeableConcept
E	processNote	*	PaymentReconciliation.processNote
T	PaymentReconciliation.detail	nested	BackboneElement
E	identifier		Identifier
E	predecessor		Identifier
E	type	!	CodeableConcept
E	request		Reference
E	submitter		Reference,Practitioner,PractitionerRole,Organization
E	response		Reference
E	date		date
E	responsible		Reference,PractitionerRole
E	payee		Reference,Practitioner,PractitionerRole,Organization
E	amount		Money
T	PaymentReconciliation.processNote	nested	BackboneElement
E	type		code	note-type
E	text		string
T	Person	resource	DomainResource
E	identifier	*	Identifier
E	name	*s	HumanName
E	telecom	*s	ContactPoint
E	gender	s	code	administrative-gender
E	birthDate	s	date
E	address	*	Address
E	photo		Attachment
E	managingOrganization	s	Reference,Organization
E	active	sm	boolean
E	link	*	Person.link
T	Person.link	nested	BackboneElement
E	target	!	Reference,Patient,Practitioner,RelatedPerson,Person
E	assurance		code	identity-assuranceLevel
T	PlanDefinition	resource	DomainResource
I	pdf-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	subtitle		string
E	type	s	CodeableConcept
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	subject[x]		CodeableConcept Reference,Group
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	usage		string
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	library	*	canonical,Library
E	goal	*	PlanDefinition.goal
E	action	*	PlanDefinition.action
T	PlanDefinition.goal	nested	BackboneElement
E	category		CodeableConcept
E	description	!	CodeableConcept
E	priority		CodeableConcept
E	start		CodeableConcept
E	addresses	*	CodeableConcept
E	documentation	*	RelatedArtifact
E	target	*	PlanDefinition.goal.target
T	PlanDefinition.goal.target	nested	BackboneElement
E	measure		CodeableConcept
E	detail[x]		Quantity Range CodeableConcept
E	due		Duration
T	PlanDefinition.action	nested	BackboneElement
E	prefix		string
E	title		string
E	description		string
E	textEquivalent		string
E	priority		code	request-priority
E	code	*	CodeableConcept
E	reason	*	CodeableConcept
E	documentation	*	RelatedArtifact
E	goalId	*	id
E	subject[x]		CodeableConcept Reference,Group
E	trigger	*	TriggerDefinition
E	condition	*	PlanDefinition.action.condition
E	input	*	DataRequirement
E	output	*	DataRequirement
E	relatedAction	*	PlanDefinition.action.relatedAction
E	timing[x]		dateTime Age Period Duration Range Timing
E	participant	*	PlanDefinition.action.participant
E	type		CodeableConcept
E	groupingBehavior		code	action-grouping-behavior
E	selectionBehavior		code	action-selection-behavior
E	requiredBehavior		code	action-required-behavior
E	precheckBehavior		code	action-precheck-behavior
E	cardinalityBehavior		code	action-cardinality-behavior
E	definition[x]		canonical,ActivityDefinition,PlanDefinition,Questionnaire uri
E	transform		canonical,StructureMap
E	dynamicValue	*	PlanDefinition.action.dynamicValue
E	action	*r	PlanDefinition.action
T	PlanDefinition.action.condition	nested	BackboneElement
E	kind	!	code	action-condition-kind
E	expression		Expression
T	PlanDefinition.action.relatedAction	nested	BackboneElement
E	actionId	!	id
E	relationship	!	code	action-relationship-type
E	offset[x]		Duration Range
T	PlanDefinition.action.participant	nested	BackboneElement
E	type	!	code	action-participant-type
E	role		CodeableConcept
T	PlanDefinition.action.dynamicValue	nested	BackboneElement
E	path		string
E	expression		Expression
T	Population	complex	BackboneElement
E	age[x]	s	Range CodeableConcept
E	gender	s	CodeableConcept
E	race	s	CodeableConcept
E	physiologicalCondition	s	CodeableConcept
T	Practitioner	resource	DomainResource
E	identifier	*s	Identifier
E	active	s	boolean
E	name	*s	HumanName
E	telecom	*s	ContactPoint
E	address	*s	Address
E	gender	s	code	administrative-gender
E	birthDate	s	date
E	photo	*	Attachment
E	qualification	*	Practitioner.qualification
E	communication	*	CodeableConcept
T	Practitioner.qualification	nested	BackboneElement
E	identifier	*	Identifier
E	code	!	CodeableConcept
E	period		Period
E	issuer		Reference,Organization
T	PractitionerRole	resource	DomainResource
E	identifier	*s	Identifier
E	active	s	boolean
E	period	s	Period
E	practitioner	s	Reference,Practitioner
E	organization	s	Reference,Organization
E	code	*s	CodeableConcept
E	specialty	*s	CodeableConcept
E	location	*s	Reference,Location
E	healthcareService	*	Reference,HealthcareService
E	telecom	*s	ContactPoint
E	availableTime	*	PractitionerRole.availableTime
E	notAvailable	*	PractitionerRole.notAvailable
E	availabilityExceptions		string
E	endpoint	*	Reference,Endpoint
T	PractitionerRole.availableTime	nested	BackboneElement
E	daysOfWeek	*	code	days-of-week
E	allDay		boolean
E	availableStartTime		time
E	availableEndTime		time
T	PractitionerRole.notAvailable	nested	BackboneElement
E	description	!	string
E	during		Period
T	Procedure	resource	DomainResource
E	identifier	*s	Identifier
E	instantiatesCanonical	*s	canonical,PlanDefinition,ActivityDefinition,Measure,OperationDefinition,Questionnaire
E	instantiatesUri	*s	uri
E	basedOn	*s	Reference,CarePlan,ServiceRequest
E	partOf	*s	Reference,Procedure,Observation,MedicationAdministration
E	status	!sm	code	event-status
E	statusReason	s	CodeableConcept
E	category	s	CodeableConcept
E	code	s	CodeableConcept
E	subject	!s	Reference,Patient,Group
E	encounter	s	Reference,Encounter
E	performed[x]	s	dateTime Period string Age Range
E	recorder	s	Reference,Patient,RelatedPerson,Practitioner,PractitionerRole
E	asserter	s	Reference,Patient,RelatedPerson,Practitioner,PractitionerRole
E	performer	*s	Procedure.performer
E	location	s	Reference,Location
E	reasonCode	*s	CodeableConcept
E	reasonReference	*s	Reference,Condition,Observation,Procedure,DiagnosticReport,DocumentReference
E	bodySite	*s	CodeableConcept
E	outcome	s	CodeableConcept
E	report	*	Reference,DiagnosticReport,DocumentReference,Composition
E	complication	*	CodeableConcept
E	complicationDetail	*	Reference,Condition
E	followUp	*	CodeableConcept
E	note	*	Annotation
E	focalDevice	*	Procedure.focalDevice
E	usedReference	*	Reference,Device,Medication,Substance
E	usedCode	*	CodeableConcept
T	Procedure.performer	nested	BackboneElement
E	function	s	CodeableConcept
E	actor	!s	Reference,Practitioner,PractitionerRole,Organization,Patient,RelatedPerson,Device
E	onBehalfOf		Reference,Organization
T	Procedure.focalDevice	nested	BackboneElement
E	action		CodeableConcept
E	manipulated	!	Reference,Device
T	ProdCharacteristic	complex	BackboneElement
E	height	s	Quantity
E	width	s	Quantity
E	depth	s	Quantity
E	weight	s	Quantity
E	nominalVolume	s	Quantity
E	externalDiameter	s	Quantity
E	shape	s	string
E	color	*s	string
E	imprint	*s	string
E	image	*s	Attachment
E	scoring	s	CodeableConcept
T	ProductShelfLife	complex	BackboneElement
E	identifier	s	Identifier
E	type	!s	CodeableConcept
E	period	!s	Quantity
E	specialPrecautionsForStorage	*s	CodeableConcept
T	Provenance	resource	DomainResource
E	target	!*s	Reference
E	occurred[x]		Period dateTime
E	recorded	!s	instant
E	policy	*	uri
E	location		Reference,Location
E	reason	*	CodeableConcept
E	activity		CodeableConcept
E	agent	!*	Provenance.agent
E	entity	*	Provenance.entity
E	signature	*	Signature
T	Provenance.agent	nested	BackboneElement
E	type	s	CodeableConcept
E	role	*	CodeableConcept
E	who	!s	Reference,Practitioner,PractitionerRole,RelatedPerson,Patient,Device,Organization
E	onBehalfOf		Reference,Practitioner,PractitionerRole,RelatedPerson,Patient,Device,Organization
T	Provenance.entity	nested	BackboneElement
E	role	!s	code	provenance-entity-role
E	what	!s	Reference
E	agent	*r	Provenance.agent
T	Questionnaire	resource	DomainResource
I	que-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
I	que-2	error	descendants().linkId.isDistinct()	The link ids for groups and questions must be unique within the questionnaire
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	derivedFrom	*	canonical,Questionnaire
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	subjectType	*s	code	resource-types
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	code	*s	Coding
E	item	*	Questionnaire.item
T	Questionnaire.item	nested	BackboneElement
I	que-1	error	(type='group' implies item.empty().not()) and (type.trace('type')='display' implies item.trace('item').empty())	Group items must have nested items, display items cannot have nested items
I	que-3	error	type!='display' or code.empty()	Display items cannot have a "code" asserted
I	que-4	error	answerOption.empty() or answerValueSet.empty()	A question cannot have both answerOption and answerValueSet
I	que-5	error	(type ='choice' or type = 'open-choice' or type = 'decimal' or type = 'integer' or type = 'date' or type = 'dateTime' or type = 'time' or type = 'string' or type = 'quantity') or (answerValueSet.empty() and answerOption.empty())	Only 'choice' and 'open-choice' items can have answerValueSet
I	que-6	error	type!='display' or (required.empty() and repeats.empty())	Required and repeat aren't permitted for display items
I	que-8	error	(type!='group' and type!='display') or initial.empty()	Initial values can't be specified for groups or display items
I	que-9	error	type!='display' or readOnly.empty()	Read-only can't be specified for "display" items
I	que-10	error	(type in ('boolean' | 'decimal' | 'integer' | 'string' | 'text' | 'url' | 'open-choice')) or maxLength.empty()	Maximum length can only be declared for simple question types
I	que-11	error	answerOption.empty() or initial.empty()	If one or more answerOption is present, initial[x] must be missing
I	que-12	error	enableWhen.count() > 2 implies enableBehavior.exists()	If there are more than one enableWhen, enableBehavior must be specified
I	que-13	error	repeats=true or initial.count() <= 1	Can only have multiple initial values for repeating items
E	linkId	!	string
E	definition		uri
E	code	*	Coding
E	prefix		string
E	text		string
E	type	!	code	item-type
E	enableWhen	*m	Questionnaire.item.enableWhen
E	enableBehavior		code	questionnaire-enable-behavior
E	required		boolean
E	repeats		boolean
E	readOnly		boolean
E	maxLength		integer
E	answerValueSet		canonical,ValueSet
E	answerOption	*	Questionnaire.item.answerOption
E	initial	*	Questionnaire.item.initial
E	item	*r	Questionnaire.item
T	Questionnaire.item.enableWhen	nested	BackboneElement
I	que-7	error	operator = 'exists' implies (answer is Boolean)	If the operator is 'exists', the value must be a boolean
E	question	!	string
E	operator	!	code	questionnaire-enable-operator
E	answer[x]	!	boolean decimal integer date dateTime time string Coding Quantity Reference
T	Questionnaire.item.answerOption	nested	BackboneElement
E	value[x]	!	integer date time string Coding Reference
E	initialSelected		boolean
T	Questionnaire.item.initial	nested	BackboneElement
E	value[x]	!	boolean decimal integer date dateTime time string uri Attachment Coding Quantity Reference
T	QuestionnaireResponse	resource	DomainResource
E	identifier	s	Identifier
E	basedOn	*s	Reference,CarePlan,ServiceRequest
E	partOf	*s	Reference,Observation,Procedure
E	questionnaire	s	canonical,Questionnaire
E	status	!sm	code	questionnaire-answers-status
E	subject	s	Reference
E	encounter	s	Reference,Encounter
E	authored	s	dateTime
E	author	s	Reference,Device,Practitioner,PractitionerRole,Patient,RelatedPerson,Organization
E	source	s	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson
E	item	*	QuestionnaireResponse.item
T	QuestionnaireResponse.item	nested	BackboneElement
I	qrs-1	error	(answer.exists() and item.exists()).not()	Nested item can't be beneath both item and answer
E	linkId	!	string
E	definition		uri
E	text		string
E	answer	*	QuestionnaireResponse.item.answer
E	item	*r	QuestionnaireResponse.item
T	QuestionnaireResponse.item.answer	nested	BackboneElement
E	value[x]		boolean decimal integer date dateTime time string uri Attachment Coding Quantity Reference
E	item	*r	QuestionnaireResponse.item
T	RelatedPerson	resource	DomainResource
E	identifier	*s	Identifier
E	active	sm	boolean
E	patient	!s	Reference,Patient
E	relationship	*s	CodeableConcept
E	name	*s	HumanName
E	telecom	*s	ContactPoint
E	gender	s	code	administrative-gender
E	birthDate	s	date
E	address	*s	Address
E	photo	*	Attachment
E	period		Period
E	communication	*	RelatedPerson.communication
T	RelatedPerson.communication	nested	BackboneElement
E	language	!	CodeableConcept
E	preferred		boolean
T	RequestGroup	resource	DomainResource
E	identifier	*s	Identifier
E	instantiatesCanonical	*s	canonical
E	instantiatesUri	*s	uri
E	basedOn	*	Reference
E	replaces	*	Reference
E	groupIdentifier	s	Identifier
E	status	!sm	code	request-status
E	intent	!sm	code	request-intent
E	priority	s	code	request-priority
E	code	s	CodeableConcept
E	subject		Reference,Patient,Group
E	encounter		Reference,Encounter
E	authoredOn		dateTime
E	author		Reference,Device,Practitioner,PractitionerRole
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation,DiagnosticReport,DocumentReference
E	note	*	Annotation
E	action	*	RequestGroup.action
T	RequestGroup.action	nested	BackboneElement
I	rqg-1	error	resource.exists() != action.exists()	Must have resource or action but not both
E	prefix		string
E	title		string
E	description	s	string
E	textEquivalent	s	string
E	priority		code	request-priority
E	code	*	CodeableConcept
E	documentation	*	RelatedArtifact
E	condition	*	RequestGroup.action.condition
E	relatedAction	*	RequestGroup.action.relatedAction
E	timing[x]		dateTime Age Period Duration Range Timing
E	participant	*	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson,Device
E	type		CodeableConcept
E	groupingBehavior		code	action-grouping-behavior
E	selectionBehavior		code	action-selection-behavior
E	requiredBehavior		code	action-required-behavior
E	precheckBehavior		code	action-precheck-behavior
E	cardinalityBehavior		code	action-cardinality-behavior
E	resource		Reference
E	action	*r	RequestGroup.action
T	RequestGroup.action.condition	nested	BackboneElement
E	kind	!	code	action-condition-kind
E	expression		Expression
T	RequestGroup.action.relatedAction	nested	BackboneElement
E	actionId	!	id
E	relationship	!	code	action-relationship-type
E	offset[x]		Duration Range
T	ResearchDefinition	resource	DomainResource
I	rsd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	shortTitle		string
E	subtitle		string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	subject[x]		CodeableConcept Reference,Group
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	comment	*	string
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	usage		string
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	library	*	canonical,Library
E	population	!s	Reference,ResearchElementDefinition
E	exposure	s	Reference,ResearchElementDefinition
E	exposureAlternative	s	Reference,ResearchElementDefinition
E	outcome	s	Reference,ResearchElementDefinition
T	ResearchElementDefinition	resource	DomainResource
I	red-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	shortTitle	s	string
E	subtitle		string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	subject[x]		CodeableConcept Reference,Group
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	comment	*	string
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	usage		string
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	library	*	canonical,Library
E	type	!s	code	research-element-type
E	variableType		code	variable-type
E	characteristic	!*s	ResearchElementDefinition.characteristic
T	ResearchElementDefinition.characteristic	nested	BackboneElement
E	definition[x]	!s	CodeableConcept canonical,ValueSet Expression DataRequirement
E	usageContext	*	UsageContext
E	exclude		boolean
E	unitOfMeasure		CodeableConcept	ucum-units
E	studyEffectiveDescription		string
E	studyEffective[x]		dateTime Period Duration Timing
E	studyEffectiveTimeFromStart		Duration
E	studyEffectiveGroupMeasure		code	group-measure
E	participantEffectiveDescription		string
E	participantEffective[x]		dateTime Period Duration Timing
E	participantEffectiveTimeFromStart		Duration
E	participantEffectiveGroupMeasure		code	group-measure
T	ResearchStudy	resource	DomainResource
E	identifier	*s	Identifier
E	title	s	string
E	protocol	*s	Reference,PlanDefinition
E	partOf	*s	Reference,ResearchStudy
E	status	!sm	code	research-study-status
E	primaryPurposeType	s	CodeableConcept
E	phase	s	CodeableConcept
E	category	*s	CodeableConcept
E	focus	*s	CodeableConcept
E	condition	*s	CodeableConcept
E	contact	*s	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	keyword	*s	CodeableConcept
E	location	*s	CodeableConcept
E	description		markdown
E	enrollment	*s	Reference,Group
E	period	s	Period
E	sponsor	s	Reference,Organization
E	principalInvestigator	s	Reference,Practitioner,PractitionerRole
E	site	*s	Reference,Location
E	reasonStopped	s	CodeableConcept
E	note	*	Annotation
E	arm	*	ResearchStudy.arm
E	objective	*	ResearchStudy.objective
T	ResearchStudy.arm	nested	BackboneElement
E	name	!	string
E	type		CodeableConcept
E	description		string
T	ResearchStudy.objective	nested	BackboneElement
E	name		string
E	type		CodeableConcept
T	ResearchSubject	resource	DomainResource
E	identifier	*s	Identifier
E	status	!sm	code	research-subject-status
E	period	s	Period
E	study	!s	Reference,ResearchStudy
E	individual	!s	Reference,Patient
E	assignedArm		string
E	actualArm		string
E	consent		Reference,Consent
T	RiskAssessment	resource	DomainResource
E	identifier	*s	Identifier
E	basedOn		Reference
E	parent		Reference
E	status	!s	code	observation-status
E	method	s	CodeableConcept
E	code	s	CodeableConcept
E	subject	!s	Reference,Patient,Group
E	encounter	s	Reference,Encounter
E	occurrence[x]	s	dateTime Period
E	condition	s	Reference,Condition
E	performer	s	Reference,Practitioner,PractitionerRole,Device
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation,DiagnosticReport,DocumentReference
E	basis	*	Reference
E	prediction	*	RiskAssessment.prediction
E	mitigation		string
E	note	*	Annotation
T	RiskAssessment.prediction	nested	BackboneElement
I	ras-2	error	probability is decimal implies (probability as decimal) <= 100	Must be <= 100
E	outcome		CodeableConcept
E	probability[x]		decimal Range
J	ras-1	error	(low.empty() or ((low.code = '%') and (low.system = %ucum))) and (high.empty() or ((high.code = '%') and (high.system = %ucum)))	low and high must be percentages, if present
E	qualitativeRisk		CodeableConcept
E	relativeRisk		decimal
E	when[x]		Period Range
E	rationale		string
T	RiskEvidenceSynthesis	resource	DomainResource
I	rvs-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	status	!sm	code	publication-status
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	s	markdown
E	note	*	Annotation
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	copyright		markdown
E	approvalDate		date
E	lastReviewDate		date
E	effectivePeriod	s	Period
E	topic	*	CodeableConcept
E	author	*	ContactDetail
E	editor	*	ContactDetail
E	reviewer	*	ContactDetail
E	endorser	*	ContactDetail
E	relatedArtifact	*	RelatedArtifact
E	synthesisType		CodeableConcept
E	studyType		CodeableConcept
E	population	!s	Reference,EvidenceVariable
E	exposure	s	Reference,EvidenceVariable
E	outcome	!s	Reference,EvidenceVariable
E	sampleSize		RiskEvidenceSynthesis.sampleSize
E	riskEstimate	s	RiskEvidenceSynthesis.riskEstimate
E	certainty	*	RiskEvidenceSynthesis.certainty
T	RiskEvidenceSynthesis.sampleSize	nested	BackboneElement
E	description		string
E	numberOfStudies		integer
E	numberOfParticipants		integer
T	RiskEvidenceSynthesis.riskEstimate	nested	BackboneElement
E	description		string
E	type		CodeableConcept
E	value		decimal
E	unitOfMeasure		CodeableConcept	ucum-units
E	denominatorCount		integer
E	numeratorCount		integer
E	precisionEstimate	*	RiskEvidenceSynthesis.riskEstimate.precisionEstimate
T	RiskEvidenceSynthesis.riskEstimate.precisionEstimate	nested	BackboneElement
E	type		CodeableConcept
E	level		decimal
E	from		decimal
E	to		decimal
T	RiskEvidenceSynthesis.certainty	nested	BackboneElement
E	rating	*	CodeableConcept
E	note	*	Annotation
E	certaintySubcomponent	*	RiskEvidenceSynthesis.certainty.certaintySubcomponent
T	RiskEvidenceSynthesis.certainty.certaintySubcomponent	nested	BackboneElement
E	type		CodeableConcept
E	rating	*	CodeableConcept
E	note	*	Annotation
T	Schedule	resource	DomainResource
E	identifier	*s	Identifier
E	active	sm	boolean
E	serviceCategory	*s	CodeableConcept
E	serviceType	*s	CodeableConcept
E	specialty	*s	CodeableConcept
E	actor	!*s	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson,Device,HealthcareService,Location
E	planningHorizon	s	Period
E	comment		string
T	SearchParameter	resource	DomainResource
I	spd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
I	spd-1	error	xpath.empty() or xpathUsage.exists()	If an xpath is present, there SHALL be an xpathUsage
I	spd-2	error	chain.empty() or type = 'reference'	Search parameters can only have chain names when the search parameter type is 'reference'
E	url	!s	uri
E	version	s	string
E	name	!s	string
E	derivedFrom		canonical,SearchParameter
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description	!s	markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	code	!s	code
E	base	!*s	code	resource-types
E	type	!s	code	search-param-type
E	expression		string
E	xpath		string
E	xpathUsage		code	search-xpath-usage
E	target	*	code	resource-types
E	multipleOr		boolean
E	multipleAnd		boolean
E	comparator	*	code	search-comparator
E	modifier	*	code	search-modifier-code
E	chain	*	string
E	component	*	SearchParameter.component
T	SearchParameter.component	nested	BackboneElement
E	definition	!	canonical,SearchParameter
E	expression	!	string
T	ServiceRequest	resource	DomainResource
I	prr-1	error	orderDetail.empty() or code.exists()	orderDetail SHALL only be present if code is present
E	identifier	*s	Identifier
E	instantiatesCanonical	*s	canonical,ActivityDefinition,PlanDefinition
E	instantiatesUri	*s	uri
E	basedOn	*s	Reference,CarePlan,ServiceRequest,MedicationRequest
E	replaces	*s	Reference,ServiceRequest
E	requisition	s	Identifier
E	status	!sm	code	request-status
E	intent	!sm	code	request-intent
E	category	*s	CodeableConcept
E	priority	s	code	request-priority
E	doNotPerform	sm	boolean
E	code	s	CodeableConcept
E	orderDetail	*s	CodeableConcept
E	quantity[x]	s	Quantity Ratio Range
E	subject	!s	Reference,Patient,Group,Location,Device
E	encounter	s	Reference,Encounter
E	occurrence[x]	s	dateTime Period Timing
E	asNeeded[x]	s	boolean CodeableConcept
E	authoredOn	s	dateTime
E	requester	s	Reference,Practitioner,PractitionerRole,Organization,Patient,RelatedPerson,Device
E	performerType	s	CodeableConcept
E	performer	*s	Reference,Practitioner,PractitionerRole,Organization,CareTeam,HealthcareService,Patient,Device,RelatedPerson
E	locationCode	*s	CodeableConcept
E	locationReference	*s	Reference,Location
E	reasonCode	*s	CodeableConcept
E	reasonReference	*s	Reference,Condition,Observation,DiagnosticReport,DocumentReference
E	insurance	*	Reference,Coverage,ClaimResponse
E	supportingInfo	*	Reference
E	specimen	*s	Reference,Specimen
E	bodySite	*s	CodeableConcept
E	note	*	Annotation
E	patientInstruction	s	string
E	relevantHistory	*	Reference,Provenance
T	SimpleQuantity	profile	Quantity
I	sqty-1	error	comparator.empty()	The comparator is not used on a SimpleQuantity
T	Slot	resource	DomainResource
E	identifier	*s	Identifier
E	serviceCategory	*s	CodeableConcept
E	serviceType	*s	CodeableConcept
E	specialty	*s	CodeableConcept
E	appointmentType	s	CodeableConcept
E	schedule	!s	Reference,Schedule
E	status	!s	code	slotstatus
E	start	!s	instant
E	end	!s	instant
E	overbooked		boolean
E	comment		string
T	Specimen	resource	DomainResource
E	identifier	*s	Identifier
E	accessionIdentifier	s	Identifier
E	status	sm	code	specimen-status
E	type	s	CodeableConcept
E	subject	s	Reference,Patient,Group,Device,Substance,Location
E	receivedTime	s	dateTime
E	parent	*	Reference,Specimen
E	request	*	Reference,ServiceRequest
E	collection		Specimen.collection
E	processing	*	Specimen.processing
E	container	*	Specimen.container
E	condition	*s	CodeableConcept
E	note	*	Annotation
T	Specimen.collection	nested	BackboneElement
E	collector	s	Reference,Practitioner,PractitionerRole
E	collected[x]	s	dateTime Period
E	duration	s	Duration
E	quantity		SimpleQuantity
E	method		CodeableConcept
E	bodySite		CodeableConcept
E	fastingStatus[x]	s	CodeableConcept Duration
T	Specimen.processing	nested	BackboneElement
E	description		string
E	procedure		CodeableConcept
E	additive	*	Reference,Substance
E	time[x]		dateTime Period
T	Specimen.container	nested	BackboneElement
E	identifier	*s	Identifier
E	description		string
E	type		CodeableConcept
E	capacity		SimpleQuantity
E	specimenQuantity		SimpleQuantity
E	additive[x]		CodeableConcept Reference,Substance
T	SpecimenDefinition	resource	DomainResource
E	identifier	s	Identifier
E	typeCollected	s	CodeableConcept
E	patientPreparation	*s	CodeableConcept
E	timeAspect	s	string
E	collection	*s	CodeableConcept
E	typeTested	*	SpecimenDefinition.typeTested
T	SpecimenDefinition.typeTested	nested	BackboneElement
E	isDerived		boolean
E	type		CodeableConcept
E	preference	!	code	specimen-contained-preference
E	container		SpecimenDefinition.typeTested.container
E	requirement		string
E	retentionTime		Duration
E	rejectionCriterion	*	CodeableConcept
E	handling	*	SpecimenDefinition.typeTested.handling
T	SpecimenDefinition.typeTested.container	nested	BackboneElement
E	material		CodeableConcept
E	type		CodeableConcept
E	cap		CodeableConcept
E	description		string
E	capacity		SimpleQuantity
E	minimumVolume[x]		SimpleQuantity string
E	additive	*	SpecimenDefinition.typeTested.container.additive
E	preparation		string
T	SpecimenDefinition.typeTested.container.additive	nested	BackboneElement
E	additive[x]	!	CodeableConcept Reference,Substance
T	SpecimenDefinition.typeTested.handling	nested	BackboneElement
E	temperatureQualifier		CodeableConcept
E	temperatureRange		Range
E	maxDuration		Duration
E	instruction		string
T	StructureDefinition	resource	DomainResource
I	sdf-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
I	sdf-1	error	derivation = 'constraint' or snapshot.element.select(path).isDistinct()	Element paths must be unique unless the structure is a constraint
I	sdf-15a	error	(kind!='logical'  and differential.element.first().path.contains('.').not()) implies differential.element.first().type.empty()	If the first element in a differential has no "." in the path and it's not a logical model, it has no type
I	sdf-4	error	abstract = true or baseDefinition.exists()	If the structure is not abstract, then there SHALL be a baseDefinition
I	sdf-5	error	type != 'Extension' or derivation = 'specialization' or (context.exists())	If the structure defines an extension then the structure must have context information
I	sdf-6	error	snapshot.exists() or differential.exists()	A structure must have either a differential, or a snapshot (or both)
I	sdf-9	error	children().element.where(path.contains('.').not()).label.empty() and children().element.where(path.contains('.').not()).code.empty() and children().element.where(path.contains('.').not()).requirements.empty()	In any snapshot or differential, no label, code or requirements on an element without a "." in the path (e.g. the first element)
I	sdf-11	error	kind != 'logical' implies snapshot.empty() or snapshot.element.first().path = type	If there's a type, its content must match the path name in the first element of a snapshot
I	sdf-14	error	snapshot.element.all(id.exists()) and differential.element.all(id.exists())	All element definitions must have an id
I	sdf-15	error	kind!='logical' implies snapshot.element.first().type.empty()	The first element in a snapshot has no type unless model is a logical model.
I	sdf-16	error	snapshot.element.all(id.exists()) and snapshot.element.id.trace('ids').isDistinct()	All element definitions must have unique ids (snapshot)
I	sdf-17	error	differential.element.all(id.exists()) and differential.element.id.trace('ids').isDistinct()	All element definitions must have unique ids (diff)
I	sdf-18	error	contextInvariant.exists() implies type = 'Extension'	Context Invariants can only be used for extensions
I	sdf-19	error	url.startsWith('http://hl7.org/fhir/StructureDefinition') implies (differential.element.type.code.all(matches('^[a-zA-Z0-9]+$') or matches('^http:\\/\\/hl7\\.org\\/fhirpath\\/System\\.[A-Z][A-Za-z]+$')) and snapshot.element.type.code.all(matches('^[a-zA-Z0-9\\.]+$') or matches('^http:\\/\\/hl7\\.org\\/fhirpath\\/System\\.[A-Z][A-Za-z]+$')))	FHIR Specification models only use FHIR defined types
I	sdf-21	error	differential.element.defaultValue.exists() implies (derivation = 'specialization')	Default values can only be specified on specializations
I	sdf-22	error	url.startsWith('http://hl7.org/fhir/StructureDefinition') implies (snapshot.element.defaultValue.empty() and differential.element.defaultValue.empty())	FHIR Specification models never have default values
I	sdf-23	error	(snapshot | differential).element.all(path.contains('.').not() implies sliceName.empty())	No slice name on root
E	url	!s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	!s	string
E	title	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	copyright		markdown
E	keyword	*s	Coding
E	fhirVersion	s	code	FHIR-version
E	mapping	*	StructureDefinition.mapping
E	kind	!s	code	structure-definition-kind
E	abstract	!s	boolean
E	context	*s	StructureDefinition.context
E	contextInvariant	*s	string
E	type	!s	uri
E	baseDefinition	s	canonical,StructureDefinition
E	derivation	s	code	type-derivation-rule
E	snapshot		StructureDefinition.snapshot
E	differential		StructureDefinition.differential
T	StructureDefinition.mapping	nested	BackboneElement
I	sdf-2	error	name.exists() or uri.exists()	Must have at least a name or a uri (or both)
E	identity	!	id
E	uri		uri
E	name		string
E	comment		string
T	StructureDefinition.context	nested	BackboneElement
E	type	!s	code	extension-context-type
E	expression	!s	string
T	StructureDefinition.snapshot	nested	BackboneElement
I	sdf-3	error	element.all(definition.exists() and min.exists() and max.exists())	Each element definition in a snapshot must have a formal definition and cardinalities
I	sdf-8	error	(%resource.kind = 'logical' or element.first().path = %resource.type) and element.tail().all(path.startsWith(%resource.snapshot.element.first().path&'.'))	All snapshot elements must start with the StructureDefinition's specified type for non-logical models, or with the same type name for logical models
I	sdf-8b	error	element.all(base.exists())	All snapshot elements must have a base definition
E	element	!*	ElementDefinition
J	sdf-10	error	binding.empty() or binding.valueSet.exists() or binding.description.exists()	provide either a binding reference or a description (or both)
T	StructureDefinition.differential	nested	BackboneElement
I	sdf-20	error	element.where(path.contains('.').not()).slicing.empty()	No slicing on the root element
I	sdf-8a	error	(%resource.kind = 'logical' or element.first().path.startsWith(%resource.type)) and (element.tail().empty() or element.tail().all(path.startsWith(%resource.differential.element.first().path.replaceMatches('\\..*','')&'.')))	In any differential, all the elements must start with the StructureDefinition's specified type for non-logical models, or with the same type name for logical models
E	element	!*	ElementDefinition
T	StructureMap	resource	DomainResource
I	smp-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	!s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	!s	string
E	title	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	copyright		markdown
E	structure	*s	StructureMap.structure
E	import	*s	canonical,StructureMap
E	group	!*s	StructureMap.group
T	StructureMap.structure	nested	BackboneElement
E	url	!s	canonical,StructureDefinition
E	mode	!s	code	map-model-mode
E	alias	s	string
E	documentation		string
T	StructureMap.group	nested	BackboneElement
E	name	!s	id
E	extends	s	id
E	typeMode	!s	code	map-group-type-mode
E	documentation	s	string
E	input	!*s	StructureMap.group.input
E	rule	!*s	StructureMap.group.rule
T	StructureMap.group.input	nested	BackboneElement
E	name	!s	id
E	type	s	string
E	mode	!s	code	map-input-mode
E	documentation		string
T	StructureMap.group.rule	nested	BackboneElement
E	name	!s	id
E	source	!*s	StructureMap.group.rule.source
E	target	*s	StructureMap.group.rule.target
E	rule	*sr	StructureMap.group.rule
E	dependent	*s	StructureMap.group.rule.dependent
E	documentation		string
T	StructureMap.group.rule.source	nested	BackboneElement
E	context	!s	id
E	min	s	integer
E	max	s	string
E	type	s	string
E	defaultValue[x]	s	base64Binary boolean canonical code date dateTime decimal id instant integer markdown oid positiveInt string time unsignedInt uri url uuid Address Age Annotation Attachment CodeableConcept Coding ContactPoint Count Distance Duration HumanName Identifier Money Period Quantity Range Ratio Reference SampledData Signature Timing ContactDetail Contributor DataRequirement Expression ParameterDefinition RelatedArtifact TriggerDefinition UsageContext Dosage Meta
E	element	s	string
E	listMode	s	code	map-source-list-mode
E	variable	s	id
E	condition	s	string
E	check	s	string
E	logMessage	s	string
T	StructureMap.group.rule.target	nested	BackboneElement
I	smp-1	error	element.exists() implies context.exists()	Can only have an element if you have a context
I	smp-2	error	context.exists() implies contextType.exists()	Must have a contextType if you have a context
E	context	s	id
E	contextType	s	code	map-context-type
E	element	s	string
E	variable	s	id
E	listMode	*s	code	map-target-list-mode
E	listRuleId	s	id
E	transform	s	code	map-transform
E	parameter	*s	StructureMap.group.rule.target.parameter
T	StructureMap.group.rule.target.parameter	nested	BackboneElement
E	value[x]	!s	id string boolean integer decimal
T	StructureMap.group.rule.dependent	nested	BackboneElement
E	name	!s	id
E	variable	!*s	string
T	Subscription	resource	DomainResource
E	status	!sm	code	subscription-status
E	contact	*s	ContactPoint
E	end	s	instant
E	reason	!s	string
E	criteria	!s	string
E	error	s	string
E	channel	!s	Subscription.channel
T	Subscription.channel	nested	BackboneElement
E	type	!s	code	subscription-channel-type
E	endpoint	s	url
E	payload	s	code	mimetypes
E	header	*s	string
T	Substance	resource	DomainResource
E	identifier	*s	Identifier
E	status	sm	code	substance-status
E	category	*s	CodeableConcept
E	code	!s	CodeableConcept
E	description	s	string
E	instance	*s	Substance.instance
E	ingredient	*s	Substance.ingredient
T	Substance.instance	nested	BackboneElement
E	identifier	s	Identifier
E	expiry	s	dateTime
E	quantity	s	SimpleQuantity
T	Substance.ingredient	nested	BackboneElement
E	quantity	s	Ratio
E	substance[x]	!s	CodeableConcept Reference,Substance
T	SubstanceAmount	complex	BackboneElement
E	amount[x]	s	Quantity Range string
E	amountType	s	CodeableConcept
E	amountText	s	string
E	referenceRange	s	SubstanceAmount.referenceRange
T	SubstanceAmount.referenceRange	nested	Element
E	lowLimit	s	Quantity
E	highLimit	s	Quantity
T	SubstanceNucleicAcid	resource	DomainResource
E	sequenceType	s	CodeableConcept
E	numberOfSubunits	s	integer
E	areaOfHybridisation	s	string
E	oligoNucleotideType	s	CodeableConcept
E	subunit	*s	SubstanceNucleicAcid.subunit
T	SubstanceNucleicAcid.subunit	nested	BackboneElement
E	subunit	s	integer
E	sequence	s	string
E	length	s	integer
E	sequenceAttachment	s	Attachment
E	fivePrime	s	CodeableConcept
E	threePrime	s	CodeableConcept
E	linkage	*s	SubstanceNucleicAcid.subunit.linkage
E	sugar	*s	SubstanceNucleicAcid.subunit.sugar
T	SubstanceNucleicAcid.subunit.linkage	nested	BackboneElement
E	connectivity	s	string
E	identifier	s	Identifier
E	name	s	string
E	residueSite	s	string
T	SubstanceNucleicAcid.subunit.sugar	nested	BackboneElement
E	identifier	s	Identifier
E	name	s	string
E	residueSite	s	string
T	SubstancePolymer	resource	DomainResource
E	class	s	CodeableConcept
E	geometry	s	CodeableConcept
E	copolymerConnectivity	*s	CodeableConcept
E	modification	*s	string
E	monomerSet	*s	SubstancePolymer.monomerSet
E	repeat	*s	SubstancePolymer.repeat
T	SubstancePolymer.monomerSet	nested	BackboneElement
E	ratioType	s	CodeableConcept
E	startingMaterial	*s	SubstancePolymer.monomerSet.startingMaterial
T	SubstancePolymer.monomerSet.startingMaterial	nested	BackboneElement
E	material	s	CodeableConcept
E	type	s	CodeableConcept
E	isDefining	s	boolean
E	amount	s	SubstanceAmount
T	SubstancePolymer.repeat	nested	BackboneElement
E	numberOfUnits	s	integer
E	averageMolecularFormula	s	string
E	repeatUnitAmountType	s	CodeableConcept
E	repeatUnit	*s	SubstancePolymer.repeat.repeatUnit
T	SubstancePolymer.repeat.repeatUnit	nested	BackboneElement
E	orientationOfPolymerisation	s	CodeableConcept
E	repeatUnit	s	string
E	amount	s	SubstanceAmount
E	degreeOfPolymerisation	*s	SubstancePolymer.repeat.repeatUnit.degreeOfPolymerisation
E	structuralRepresentation	*s	SubstancePolymer.repeat.repeatUnit.structuralRepresentation
T	SubstancePolymer.repeat.repeatUnit.degreeOfPolymerisation	nested	BackboneElement
E	degree	s	CodeableConcept
E	amount	s	SubstanceAmount
T	SubstancePolymer.repeat.repeatUnit.structuralRepresentation	nested	BackboneElement
E	type	s	CodeableConcept
E	representation	s	string
E	attachment	s	Attachment
T	SubstanceProtein	resource	DomainResource
E	sequenceType	s	CodeableConcept
E	numberOfSubunits	s	integer
E	disulfideLinkage	*s	string
E	subunit	*s	SubstanceProtein.subunit
T	SubstanceProtein.subunit	nested	BackboneElement
E	subunit	s	integer
E	sequence	s	string
E	length	s	integer
E	sequenceAttachment	s	Attachment
E	nTerminalModificationId	s	Identifier
E	nTerminalModification	s	string
E	cTerminalModificationId	s	Identifier
E	cTerminalModification	s	string
T	SubstanceReferenceInformation	resource	DomainResource
E	comment	s	string
E	gene	*s	SubstanceReferenceInformation.gene
E	geneElement	*s	SubstanceReferenceInformation.geneElement
E	classification	*s	SubstanceReferenceInformation.classification
E	target	*s	SubstanceReferenceInformation.target
T	SubstanceReferenceInformation.gene	nested	BackboneElement
E	geneSequenceOrigin	s	CodeableConcept
E	gene	s	CodeableConcept
E	source	*s	Reference,DocumentReference
T	SubstanceReferenceInformation.geneElement	nested	BackboneElement
E	type	s	CodeableConcept
E	element	s	Identifier
E	source	*s	Reference,DocumentReference
T	SubstanceReferenceInformation.classification	nested	BackboneElement
E	domain	s	CodeableConcept
E	classification	s	CodeableConcept
E	subtype	*s	CodeableConcept
E	source	*s	Reference,DocumentReference
T	SubstanceReferenceInformation.target	nested	BackboneElement
E	target	s	Identifier
E	type	s	CodeableConcept
E	interaction	s	CodeableConcept
E	organism	s	CodeableConcept
E	organismType	s	CodeableConcept
E	amount[x]	s	Quantity Range string
E	amountType	s	CodeableConcept
E	source	*s	Reference,DocumentReference
T	SubstanceSourceMaterial	resource	DomainResource
E	sourceMaterialClass	s	CodeableConcept
E	sourceMaterialType	s	CodeableConcept
E	sourceMaterialState	s	CodeableConcept
E	organismId	s	Identifier
E	organismName	s	string
E	parentSubstanceId	*s	Identifier
E	parentSubstanceName	*s	string
E	countryOfOrigin	*s	CodeableConcept
E	geographicalLocation	*s	string
E	developmentStage	s	CodeableConcept
E	fractionDescription	*s	SubstanceSourceMaterial.fractionDescription
E	organism	s	SubstanceSourceMaterial.organism
E	partDescription	*s	SubstanceSourceMaterial.partDescription
T	SubstanceSourceMaterial.fractionDescription	nested	BackboneElement
E	fraction	s	string
E	materialType	s	CodeableConcept
T	SubstanceSourceMaterial.organism	nested	BackboneElement
E	family	s	CodeableConcept
E	genus	s	CodeableConcept
E	species	s	CodeableConcept
E	intraspecificType	s	CodeableConcept
E	intraspecificDescription	s	string
E	author	*s	SubstanceSourceMaterial.organism.author
E	hybrid	s	SubstanceSourceMaterial.organism.hybrid
E	organismGeneral	s	SubstanceSourceMaterial.organism.organismGeneral
T	SubstanceSourceMaterial.organism.author	nested	BackboneElement
E	authorType	s	CodeableConcept
E	authorDescription	s	string
T	SubstanceSourceMaterial.organism.hybrid	nested	BackboneElement
E	maternalOrganismId	s	string
E	maternalOrganismName	s	string
E	paternalOrganismId	s	string
E	paternalOrganismName	s	string
E	hybridType	s	CodeableConcept
T	SubstanceSourceMaterial.organism.organismGeneral	nested	BackboneElement
E	kingdom	s	CodeableConcept
E	phylum	s	CodeableConcept
E	class	s	CodeableConcept
E	order	s	CodeableConcept
T	SubstanceSourceMaterial.partDescription	nested	BackboneElement
E	part	s	CodeableConcept
E	partLocation	s	CodeableConcept
T	SubstanceSpecification	resource	DomainResource
E	identifier	s	Identifier
E	type	s	CodeableConcept
E	status	s	CodeableConcept
E	domain	s	CodeableConcept
E	description	s	string
E	source	*s	Reference,DocumentReference
E	comment	s	string
E	moiety	*s	SubstanceSpecification.moiety
E	property	*s	SubstanceSpecification.property
E	referenceInformation	s	Reference,SubstanceReferenceInformation
E	structure	s	SubstanceSpecification.structure
E	code	*s	SubstanceSpecification.code
E	name	*s	SubstanceSpecification.name
E	molecularWeight	*sr	SubstanceSpecification.structure.isotope.molecularWeight
E	relationship	*s	SubstanceSpecification.relationship
E	nucleicAcid	s	Reference,SubstanceNucleicAcid
E	polymer	s	Reference,SubstancePolymer
E	protein	s	Reference,SubstanceProtein
E	sourceMaterial	s	Reference,SubstanceSourceMaterial
T	SubstanceSpecification.moiety	nested	BackboneElement
E	role	s	CodeableConcept
E	identifier	s	Identifier
E	name	s	string
E	stereochemistry	s	CodeableConcept
E	opticalActivity	s	CodeableConcept
E	molecularFormula	s	string
E	amount[x]	s	Quantity string
T	SubstanceSpecification.property	nested	BackboneElement
E	category	s	CodeableConcept
E	code	s	CodeableConcept
E	parameters	s	string
E	definingSubstance[x]	s	Reference,SubstanceSpecification,Substance CodeableConcept
E	amount[x]	s	Quantity string
T	SubstanceSpecification.structure	nested	BackboneElement
E	stereochemistry	s	CodeableConcept
E	opticalActivity	s	CodeableConcept
E	molecularFormula	s	string
E	molecularFormulaByMoiety	s	string
E	isotope	*s	SubstanceSpecification.structure.isotope
E	molecularWeight	sr	SubstanceSpecification.structure.isotope.molecularWeight
E	source	*s	Reference,DocumentReference
E	representation	*s	SubstanceSpecification.structure.representation
T	SubstanceSpecification.structure.isotope	nested	BackboneElement
E	identifier	s	Identifier
E	name	s	CodeableConcept
E	substitution	s	CodeableConcept
E	halfLife	s	Quantity
E	molecularWeight	s	SubstanceSpecification.structure.isotope.molecularWeight
T	SubstanceSpecification.structure.isotope.molecularWeight	nested	BackboneElement
E	method	s	CodeableConcept
E	type	s	CodeableConcept
E	amount	s	Quantity
T	SubstanceSpecification.structure.representation	nested	BackboneElement
E	type	s	CodeableConcept
E	representation	s	string
E	attachment	s	Attachment
T	SubstanceSpecification.code	nested	BackboneElement
E	code	s	CodeableConcept
E	status	s	CodeableConcept
E	statusDate	s	dateTime
E	comment	s	string
E	source	*s	Reference,DocumentReference
T	SubstanceSpecification.name	nested	BackboneElement
E	name	!s	string
E	type	s	CodeableConcept
E	status	s	CodeableConcept
E	preferred	s	boolean
E	language	*s	CodeableConcept
E	domain	*s	CodeableConcept
E	jurisdiction	*s	CodeableConcept
E	synonym	*sr	SubstanceSpecification.name
E	translation	*sr	SubstanceSpecification.name
E	official	*s	SubstanceSpecification.name.official
E	source	*s	Reference,DocumentReference
T	SubstanceSpecification.name.official	nested	BackboneElement
E	authority	s	CodeableConcept
E	status	s	CodeableConcept
E	date	s	dateTime
T	SubstanceSpecification.relationship	nested	BackboneElement
E	substance[x]	s	Reference,SubstanceSpecification CodeableConcept
E	relationship	s	CodeableConcept
E	isDefining	s	boolean
E	amount[x]	s	Quantity Range Ratio string
E	amountRatioLowLimit	s	Ratio
E	amountType	s	CodeableConcept
E	source	*s	Reference,DocumentReference
T	SupplyDelivery	resource	DomainResource
E	identifier	*	Identifier
E	basedOn	*s	Reference,SupplyRequest
E	partOf	*s	Reference,SupplyDelivery,Contract
E	status	sm	code	supplydelivery-status
E	patient		Reference,Patient
E	type		CodeableConcept	supplydelivery-type
E	suppliedItem		SupplyDelivery.suppliedItem
E	occurrence[x]	s	dateTime Period Timing
E	supplier		Reference,Practitioner,PractitionerRole,Organization
E	destination		Reference,Location
E	receiver	*	Reference,Practitioner,PractitionerRole
T	SupplyDelivery.suppliedItem	nested	BackboneElement
E	quantity		SimpleQuantity
E	item[x]		CodeableConcept Reference,Medication,Substance,Device
T	SupplyRequest	resource	DomainResource
E	identifier	*s	Identifier
E	status	sm	code	supplyrequest-status
E	category	s	CodeableConcept
E	priority	s	code	request-priority
E	item[x]	!s	CodeableConcept Reference,Medication,Substance,Device
E	quantity	!s	Quantity
E	parameter	*	SupplyRequest.parameter
E	occurrence[x]	s	dateTime Period Timing
E	authoredOn	s	dateTime
E	requester	s	Reference,Practitioner,PractitionerRole,Organization,Patient,RelatedPerson,Device
E	supplier	*s	Reference,Organization,HealthcareService
E	reasonCode	*	CodeableConcept
E	reasonReference	*	Reference,Condition,Observation,DiagnosticReport,DocumentReference
E	deliverFrom		Reference,Organization,Location
E	deliverTo		Reference,Organization,Location,Patient
T	SupplyRequest.parameter	nested	BackboneElement
E	code		CodeableConcept
E	value[x]		CodeableConcept Quantity Range boolean
T	Task	resource	DomainResource
I	inv-1	error	lastModified.exists().not() or authoredOn.exists().not() or lastModified >= authoredOn	Last modified date must be greater than or equal to authored-on date.
E	identifier	*	Identifier
E	instantiatesCanonical	s	canonical,ActivityDefinition
E	instantiatesUri	s	uri
E	basedOn	*s	Reference
E	groupIdentifier	s	Identifier
E	partOf	*s	Reference,Task
E	status	!sm	code	task-status
E	statusReason	s	CodeableConcept
E	businessStatus	s	CodeableConcept
E	intent	!s	code	task-intent
E	priority		code	request-priority
E	code	s	CodeableConcept
E	description	s	string
E	focus	s	Reference
E	for	s	Reference
E	encounter	s	Reference,Encounter
E	executionPeriod	s	Period
E	authoredOn		dateTime
E	lastModified	s	dateTime
E	requester	s	Reference,Device,Organization,Patient,Practitioner,PractitionerRole,RelatedPerson
E	performerType	*	CodeableConcept
E	owner	s	Reference,Practitioner,PractitionerRole,Organization,CareTeam,HealthcareService,Patient,Device,RelatedPerson
E	location	s	Reference,Location
E	reasonCode		CodeableConcept
E	reasonReference		Reference
E	insurance	*	Reference,Coverage,ClaimResponse
E	note	*	Annotation
E	relevantHistory	*	Reference,Provenance
E	restriction		Task.restriction
E	input	*	Task.input
E	output	*	Task.output
T	Task.restriction	nested	BackboneElement
E	repetitions		positiveInt
E	period		Period
E	recipient	*	Reference,Patient,Practitioner,PractitionerRole,RelatedPerson,Group,Organization
T	Task.input	nested	BackboneElement
E	type	!	CodeableConcept
E	value[x]	!	base64Binary boolean canonical code date dateTime decimal id instant integer markdown oid positiveInt string time unsignedInt uri url uuid Address Age Annotation Attachment CodeableConcept Coding ContactPoint Count Distance Duration HumanName Identifier Money Period Quantity Range Ratio Reference SampledData Signature Timing ContactDetail Contributor DataRequirement Expression ParameterDefinition RelatedArtifact TriggerDefinition UsageContext Dosage Meta
T	Task.output	nested	BackboneElement
E	type	!	CodeableConcept
E	value[x]	!	base64Binary boolean canonical code date dateTime decimal id instant integer markdown oid positiveInt string time unsignedInt uri url uuid Address Age Annotation Attachment CodeableConcept Coding ContactPoint Count Distance Duration HumanName Identifier Money Period Quantity Range Ratio Reference SampledData Signature Timing ContactDetail Contributor DataRequirement Expression ParameterDefinition RelatedArtifact TriggerDefinition UsageContext Dosage Meta
T	TerminologyCapabilities	resource	DomainResource
I	tcp-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
I	tcp-2	error	(description.count() + software.count() + implementation.count()) > 0	A Capability Statement SHALL have at least one of description, software, or implementation element.
I	tcp-3	error	(kind != 'instance') or implementation.exists()	If kind = instance, implementation must be present and software may be present
I	tcp-4	error	(kind != 'capability') or (implementation.exists().not() and software.exists())	If kind = capability, implementation must be absent, software must be present
I	tcp-5	error	(kind!='requirements') or (implementation.exists().not() and software.exists().not())	If kind = requirements, implementation and software must be absent
E	url	s	uri
E	version	s	string
E	name	s	string
E	title	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	!s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	copyright	s	markdown
E	kind	!s	code	capability-statement-kind
E	software	s	TerminologyCapabilities.software
E	implementation	s	TerminologyCapabilities.implementation
E	lockedDate	s	boolean
E	codeSystem	*	TerminologyCapabilities.codeSystem
E	expansion		TerminologyCapabilities.expansion
E	codeSearch		code	code-search-support
E	validateCode		TerminologyCapabilities.validateCode
E	translation		TerminologyCapabilities.translation
E	closure		TerminologyCapabilities.closure
T	TerminologyCapabilities.software	nested	BackboneElement
E	name	!s	string
E	version	s	string
T	TerminologyCapabilities.implementation	nested	BackboneElement
E	description	!s	string
E	url	s	url
T	TerminologyCapabilities.codeSystem	nested	BackboneElement
I	tcp-1	error	version.count() > 1 implies version.all(code.exists())	If there is more than one version, a version code must be defined
E	uri		canonical,CodeSystem
E	version	*	TerminologyCapabilities.codeSystem.version
E	subsumption		boolean
T	TerminologyCapabilities.codeSystem.version	nested	BackboneElement
E	code	s	string
E	isDefault	s	boolean
E	compositional		boolean
E	language	*	code
E	filter	*	TerminologyCapabilities.codeSystem.version.filter
E	property	*	code
T	TerminologyCapabilities.codeSystem.version.filter	nested	BackboneElement
E	code	!	code
E	op	!*	code
T	TerminologyCapabilities.expansion	nested	BackboneElement
E	hierarchical		boolean
E	paging		boolean
E	incomplete		boolean
E	parameter	*	TerminologyCapabilities.expansion.parameter
E	textFilter		markdown
T	TerminologyCapabilities.expansion.parameter	nested	BackboneElement
E	name	!	code
E	documentation		string
T	TerminologyCapabilities.validateCode	nested	BackboneElement
E	translations	!	boolean
T	TerminologyCapabilities.translation	nested	BackboneElement
E	needsMap	!	boolean
T	TerminologyCapabilities.closure	nested	BackboneElement
E	translation		boolean
T	TestReport	resource	DomainResource
E	identifier	s	Identifier
E	name	s	string
E	status	!sm	code	report-status-codes
E	testScript	!s	Reference,TestScript
E	result	!s	code	report-result-codes
E	score	s	decimal
E	tester	s	string
E	issued	s	dateTime
E	participant	*	TestReport.participant
E	setup		TestReport.setup
E	test	*	TestReport.test
E	teardown		TestReport.teardown
T	TestReport.participant	nested	BackboneElement
E	type	!	code	report-participant-type
E	uri	!	uri
E	display		string
T	TestReport.setup	nested	BackboneElement
E	action	!*	TestReport.setup.action
T	TestReport.setup.action	nested	BackboneElement
I	inv-1	error	operation.exists() xor assert.exists()	Setup action SHALL contain either an operation or assert but not both.
E	operation		TestReport.setup.action.operation
E	assert		TestReport.setup.action.assert
T	TestReport.setup.action.operation	nested	BackboneElement
E	result	!	code	report-action-result-codes
E	message		markdown
E	detail		uri
T	TestReport.setup.action.assert	nested	BackboneElement
E	result	!	code	report-action-result-codes
E	message		markdown
E	detail		string
T	TestReport.test	nested	BackboneElement
E	name		string
E	description		string
E	action	!*	TestReport.test.action
T	TestReport.test.action	nested	BackboneElement
I	inv-2	error	operation.exists() xor assert.exists()	Test action SHALL contain either an operation or assert but not both.
E	operation	r	TestReport.setup.action.operation
E	assert	r	TestReport.setup.action.assert
T	TestReport.teardown	nested	BackboneElement
E	action	!*	TestReport.teardown.action
T	TestReport.teardown.action	nested	BackboneElement
E	operation	!r	TestReport.setup.action.operation
T	TestScript	resource	DomainResource
I	tst-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	!s	uri
E	identifier	s	Identifier
E	version	s	string
E	name	!s	string
E	title	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	purpose		markdown
E	copyright		markdown
E	origin	*	TestScript.origin
E	destination	*	TestScript.destination
E	metadata		TestScript.metadata
E	fixture	*	TestScript.fixture
E	profile	*	Reference
E	variable	*	TestScript.variable
E	setup		TestScript.setup
E	test	*	TestScript.test
E	teardown		TestScript.teardown
T	TestScript.origin	nested	BackboneElement
E	index	!	integer
E	profile	!	Coding
T	TestScript.destination	nested	BackboneElement
E	index	!	integer
E	profile	!	Coding
T	TestScript.metadata	nested	BackboneElement
I	tst-4	error	capability.required.exists() or capability.validated.exists()	TestScript metadata capability SHALL contain required or validated or both.
E	link	*	TestScript.metadata.link
E	capability	!*	TestScript.metadata.capability
T	TestScript.metadata.link	nested	BackboneElement
E	url	!	uri
E	description		string
T	TestScript.metadata.capability	nested	BackboneElement
E	required	!	boolean
E	validated	!	boolean
E	description		string
E	origin	*	integer
E	destination		integer
E	link	*	uri
E	capabilities	!	canonical,CapabilityStatement
T	TestScript.fixture	nested	BackboneElement
E	autocreate	!	boolean
E	autodelete	!	boolean
E	resource		Reference
T	TestScript.variable	nested	BackboneElement
I	tst-3	error	expression.empty() or headerField.empty() or path.empty()	Variable can only contain one of expression, headerField or path.
E	name	!	string
E	defaultValue		string
E	description		string
E	expression		string
E	headerField		string
E	hint		string
E	path		string
E	sourceId		id
T	TestScript.setup	nested	BackboneElement
E	action	!*	TestScript.setup.action
T	TestScript.setup.action	nested	BackboneElement
I	tst-1	error	operation.exists() xor assert.exists()	Setup action SHALL contain either an operation or assert but not both.
E	operation		TestScript.setup.action.operation
E	assert		TestScript.setup.action.assert
T	TestScript.setup.action.operation	nested	BackboneElement
I	tst-7	error	sourceId.exists() or (targetId.count() + url.count() + params.count() = 1) or (type.code in ('capabilities' |'search' | 'transaction' | 'history'))	Setup operation SHALL contain either sourceId or targetId or params or url.
E	type		Coding
E	resource		code	defined-types
E	label		string
E	description		string
E	accept		code	mimetypes
E	contentType		code	mimetypes
E	destination		integer
E	encodeRequestUrl	!	boolean
E	method		code	http-operations
E	origin		integer
E	params		string
E	requestHeader	*	TestScript.setup.action.operation.requestHeader
E	requestId		id
E	responseId		id
E	sourceId		id
E	targetId		id
E	url		string
T	TestScript.setup.action.operation.requestHeader	nested	BackboneElement
E	field	!	string
E	value	!	string
T	TestScript.setup.action.assert	nested	BackboneElement
I	tst-5	error	extension.exists() or (contentType.count() + expression.count() + headerField.count() + minimumId.count() + navigationLinks.count() + path.count() + requestMethod.count() + resource.count() + responseCode.count() + response.count()  + validateProfileId.count() <=1)	Only a single assertion SHALL be present within setup action assert element.
I	tst-10	error	compareToSourceId.empty() xor (compareToSourceExpression.exists() or compareToSourcePath.exists())	Setup action assert SHALL contain either compareToSourceId and compareToSourceExpression, compareToSourceId and compareToSourcePath or neither.
I	tst-12	error	(response.empty() and responseCode.empty() and direction = 'request') or direction.empty() or direction = 'response'	Setup action assert response and responseCode SHALL be empty when direction equals request
E	label		string
E	description		string
E	direction		code	assert-direction-codes
E	compareToSourceId		string
E	compareToSourceExpression		string
E	compareToSourcePath		string
E	contentType		code	mimetypes
E	expression		string
E	headerField		string
E	minimumId		string
E	navigationLinks		boolean
E	operator		code	assert-operator-codes
E	path		string
E	requestMethod		code	http-operations
E	requestURL		string
E	resource		code	defined-types
E	response		code	assert-response-code-types
E	responseCode		string
E	sourceId		id
E	validateProfileId		id
E	value		string
E	warningOnly	!	boolean
T	TestScript.test	nested	BackboneElement
E	name		string
E	description		string
E	action	!*	TestScript.test.action
T	TestScript.test.action	nested	BackboneElement
I	tst-2	error	operation.exists() xor assert.exists()	Test action SHALL contain either an operation or assert but not both.
E	operation	r	TestScript.setup.action.operation
J	tst-8	error	sourceId.exists() or (targetId.count() + url.count() + params.count() = 1) or (type.code in ('capabilities' | 'search' | 'transaction' | 'history'))	Test operation SHALL contain either sourceId or targetId or params or url.
E	assert	r	TestScript.setup.action.assert
J	tst-6	error	extension.exists() or (contentType.count() + expression.count() + headerField.count() + minimumId.count() + navigationLinks.count() + path.count() + requestMethod.count() + resource.count() + responseCode.count() + response.count() + validateProfileId.count() <=1)	Only a single assertion SHALL be present within test action assert element.
J	tst-11	error	compareToSourceId.empty() xor (compareToSourceExpression.exists() or compareToSourcePath.exists())	Test action assert SHALL contain either compareToSourceId and compareToSourceExpression, compareToSourceId and compareToSourcePath or neither.
J	tst-13	error	(response.empty() and responseCode.empty() and direction = 'request') or direction.empty() or direction = 'response'	Test action assert response and response and responseCode SHALL be empty when direction equals request
T	TestScript.teardown	nested	BackboneElement
E	action	!*	TestScript.teardown.action
T	TestScript.teardown.action	nested	BackboneElement
E	operation	!r	TestScript.setup.action.operation
J	tst-9	error	sourceId.exists() or (targetId.count() + url.count() + params.count() = 1) or (type.code in ('capabilities' | 'search' | 'transaction' | 'history'))	Teardown operation SHALL contain either sourceId or targetId or params or url.
T	Timing	complex	BackboneElement
E	event	*s	dateTime
E	repeat	s	Timing.repeat
E	code	s	CodeableConcept
T	Timing.repeat	nested	Element
I	tim-1	error	duration.empty() or durationUnit.exists()	if there's a duration, there needs to be duration units
I	tim-2	error	period.empty() or periodUnit.exists()	if there's a period, there needs to be period units
I	tim-4	error	duration.exists() implies duration >= 0	duration SHALL be a non-negative value
I	tim-5	error	period.exists() implies period >= 0	period SHALL be a non-negative value
I	tim-6	error	periodMax.empty() or period.exists()	If there's a periodMax, there must be a period
I	tim-7	error	durationMax.empty() or duration.exists()	If there's a durationMax, there must be a duration
I	tim-8	error	countMax.empty() or count.exists()	If there's a countMax, there must be a count
I	tim-9	error	offset.empty() or (when.exists() and ((when in ('C' | 'CM' | 'CD' | 'CV')).not()))	If there's an offset, there must be a when (and not C, CM, CD, CV)
I	tim-10	error	timeOfDay.empty() or when.empty()	If there's a timeOfDay, there cannot be a when, or vice versa
E	bounds[x]	s	Duration Range Period
E	count	s	positiveInt
E	countMax	s	positiveInt
E	duration	s	decimal
E	durationMax	s	decimal
E	durationUnit	s	code	units-of-time
E	frequency	s	positiveInt
E	frequencyMax	s	positiveInt
E	period	s	decimal
E	periodMax	s	decimal
E	periodUnit	s	code	units-of-time
E	dayOfWeek	*s	code	days-of-week
E	timeOfDay	*s	time
E	when	*s	code	event-timing
E	offset	s	unsignedInt
T	ValueSet	resource	DomainResource
I	vsd-0	warning	name.matches('[A-Z]([A-Za-z0-9_]){0,254}')	Name should be usable as an identifier for the module by machine processing applications such as code generation
E	url	s	uri
E	identifier	*s	Identifier
E	version	s	string
E	name	s	string
E	title	s	string
E	status	!sm	code	publication-status
E	experimental	s	boolean
E	date	s	dateTime
E	publisher	s	string
E	contact	*s	ContactDetail
E	description		markdown
E	useContext	*s	UsageContext
E	jurisdiction	*s	CodeableConcept
E	immutable	s	boolean
E	purpose		markdown
E	copyright		markdown
E	compose		ValueSet.compose
E	expansion		ValueSet.expansion
T	ValueSet.compose	nested	BackboneElement
E	lockedDate	s	date
E	inactive	s	boolean
E	include	!*s	ValueSet.compose.include
E	exclude	*r	ValueSet.compose.include
T	ValueSet.compose.include	nested	BackboneElement
I	vsd-1	error	valueSet.exists() or system.exists()	A value set include/exclude SHALL have a value set or a system
I	vsd-2	error	(concept.exists() or filter.exists()) implies system.exists()	A value set with concepts or filters SHALL include a system
I	vsd-3	error	concept.empty() or filter.empty()	Cannot have both concept and filter
E	system	s	uri
E	version	s	string
E	concept	*	ValueSet.compose.include.concept
E	filter	*s	ValueSet.compose.include.filter
E	valueSet	*s	canonical,ValueSet
T	ValueSet.compose.include.concept	nested	BackboneElement
E	code	!	code
E	display		string
E	designation	*	ValueSet.compose.include.concept.designation
T	ValueSet.compose.include.concept.designation	nested	BackboneElement
E	language		code
E	use		Coding
E	value	!	string
T	ValueSet.compose.include.filter	nested	BackboneElement
E	property	!s	code
E	op	!s	code	filter-operator
E	value	!s	string
T	ValueSet.expansion	nested	BackboneElement
E	identifier		uri
E	timestamp	!	dateTime
E	total		integer
E	offset		integer
E	parameter	*	ValueSet.expansion.parameter
E	contains	*	ValueSet.expansion.contains
T	ValueSet.expansion.parameter	nested	BackboneElement
E	name	!	string
E	value[x]		string boolean integer decimal uri code dateTime
T	ValueSet.expansion.contains	nested	BackboneElement
I	vsd-6	error	code.exists() or display.exists()	SHALL have a code or a display
I	vsd-9	error	code.exists() or abstract = true	Must have a code if not abstract
I	vsd-10	error	code.empty() or system.exists()	Must have a system if a code is present
E	system		uri
E	abstract		boolean
E	inactive		boolean
E	version		string
E	code		code
E	display		string
E	designation	*r	ValueSet.compose.include.concept.designation
E	contains	*r	ValueSet.expansion.contains
T	VerificationResult	resource	DomainResource
E	target	*s	Reference
E	targetLocation	*s	string
E	need	s	CodeableConcept
E	status	!s	code	verificationresult-status
E	statusDate	s	dateTime
E	validationType	s	CodeableConcept
E	validationProcess	*s	CodeableConcept
E	frequency		Timing
E	lastPerformed		dateTime
E	nextScheduled		date
E	failureAction	s	CodeableConcept
E	primarySource	*	VerificationResult.primarySource
E	attestation		VerificationResult.attestation
E	validator	*	VerificationResult.validator
T	VerificationResult.primarySource	nested	BackboneElement
E	who		Reference,Organization,Practitioner,PractitionerRole
E	type	*s	CodeableConcept
E	communicationMethod	*s	CodeableConcept
E	validationStatus		CodeableConcept
E	validationDate		dateTime
E	canPushUpdates	s	CodeableConcept
E	pushTypeAvailable	*	CodeableConcept
T	VerificationResult.attestation	nested	BackboneElement
E	who	s	Reference,Practitioner,PractitionerRole,Organization
E	onBehalfOf	s	Reference,Organization,Practitioner,PractitionerRole
E	communicationMethod	s	CodeableConcept
E	date	s	date
E	sourceIdentityCertificate		string
E	proxyIdentityCertificate		string
E	proxySignature		Signature
E	sourceSignature		Signature
T	VerificationResult.validator	nested	BackboneElement
E	organization	!	Reference,Organization
E	identityCertificate		string
E	attestationSignature		Signature
T	VisionPrescription	resource	DomainResource
E	identifier	*	Identifier
E	status	!sm	code	fm-status
E	created	!s	dateTime
E	patient	!s	Reference,Patient
E	encounter		Reference,Encounter
E	dateWritten	!s	dateTime
E	prescriber	!s	Reference,Practitioner,PractitionerRole
E	lensSpecification	!*s	VisionPrescription.lensSpecification
T	VisionPrescription.lensSpecification	nested	BackboneElement
E	product	!s	CodeableConcept
E	eye	!s	code	vision-eye-codes
E	sphere		decimal
E	cylinder		decimal
E	axis		integer
E	prism	*	VisionPrescription.lensSpecification.prism
E	add		decimal
E	power		decimal
E	backCurve		decimal
E	diameter		decimal
E	duration		SimpleQuantity
E	color		string
E	brand		string
E	note	*	Annotation
T	VisionPrescription.lensSpecification.prism	nested	BackboneElement
E	amount	!	decimal
E	base	!	code	vision-base-codes
T	canonical	primitive	uri
T	code	primitive	string
T	id	primitive	string
T	markdown	primitive	string
T	oid	primitive	uri
T	positiveInt	primitive	integer
T	unsignedInt	primitive	integer
T	url	primitive	uri
T	uuid	primitive	uri
"""##
}
