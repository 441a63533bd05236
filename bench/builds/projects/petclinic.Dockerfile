# Modelled on spring-projects/spring-petclinic: a directory's content copied into a directory of its name.
FROM openjdk:21
WORKDIR /usr/src/app
COPY conf/ .mvn
COPY docker/entrypoint.sh pom.xml ./
RUN ./entrypoint.sh mvn install dependency:go-offline
COPY . .
EXPOSE 8081
CMD [ "java", "-jar target/*.jar" ]
